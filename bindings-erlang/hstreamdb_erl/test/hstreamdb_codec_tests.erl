%% Tests codecs: values round trip, and an invalid value or record gives an error that names its field.
-module(hstreamdb_codec_tests).

-behaviour(hstreamdb_codec).

-include_lib("eunit/include/eunit.hrl").
-include("hstreamdb_deadlines.hrl").

-import(hstreamdb_queue, [new/2, append/2, start/3, finish/1, await/1, dead_letters/2]).

-export([encode/1, decode/1]).

-define(UUID, <<"67e55044-10b1-426f-9247-bb680e5fe0c8">>).
-define(AT, {timestamp, {{2026, 1, 31}, {13, 0, 5.123456}}}).
-define(ORDER, #{id => uuid, quantity => integer, price => decimal, placed_at => timestamp}).

encode({point, X, Y}) -> [X, Y];
encode({named, Name}) -> #{name => Name}.

decode(<<X, Y>>) -> {point, X, Y};
decode(#{<<"name">> := Name}) -> {named, Name}.

order(Quantity) -> #{id => ?UUID, quantity => Quantity, price => {decimal, <<"12.50">>}, placed_at => ?AT}.

record(Value, Codec) -> maps:remove(value, hstreamdb_testing:record(Value, #{codec => Codec})).

%% Writes a field with one codec, and reads it with a type.
read_as(Type, Value, Codec) ->
    {ok, #{v := Read}} = hstreamdb:value(record(#{v => Value}, Codec), #{v => Type}),
    Read.

stored(Value, Codec) ->
    {ok, #{<<"v">> := Stored}} = hstreamdb:hrecord_decode(maps:get(payload, record(#{v => Value}, Codec))),
    Stored.

assert_error(Kind, Pattern, Result) ->
    ?assertMatch({error, #{kind := Kind}}, Result),
    {error, #{message := Message}} = Result,
    ?assertMatch({match, _}, re:run(Message, Pattern), Message).

values_round_trip_test() ->
    [
        ?assertEqual({Value, Stored}, {read_as(Type, Value, #{v => Type}), stored(Value, #{v => Type})})
     || {Type, Value, Stored} <- [
            {integer, (1 bsl 53) - 1, (1 bsl 53) - 1},
            {integer, -(1 bsl 53), #{<<"$numberLong">> => <<"-9007199254740992">>}},
            {integer, (1 bsl 64) - 1, #{<<"$numberDecimal">> => <<"18446744073709551615">>}},
            {float, 3.0, 3},
            {decimal, {decimal, <<"-0.050">>}, #{<<"$numberDecimal">> => <<"-0.050">>}},
            {timestamp, ?AT, #{<<"$timestamp">> => <<"2026-01-31T13:00:05.123456Z">>}},
            {date, {date, {2026, 1, 31}}, #{<<"$date">> => <<"2026-01-31">>}},
            {time, {time, {13, 0, 0}}, #{<<"$time">> => <<"13:00:00">>}},
            {interval, {interval, {0, 0, 1500000}}, #{<<"$interval">> => <<"PT1.5S">>}},
            {bytes, <<0, 1>>, #{<<"$binary">> => #{<<"base64">> => <<"AAE=">>, <<"subType">> => <<"00">>}}},
            {uuid, ?UUID, ?UUID},
            {{enum, [new, paid]}, paid, <<"paid">>},
            {{optional, string}, undefined, undefined},
            {[#{ok => boolean}], [#{ok => false}], [#{<<"ok">> => false}]},
            {any, #{<<"$date">> => 1}, #{<<"$date">> => 1}}
        ]
    ].

structured_values_round_trip_test() ->
    Small = #{<<"n">> => 1 bsl 60, <<"at">> => ?AT, <<"lines">> => [#{<<"price">> => {decimal, <<"1.10">>}}]},
    Large = Small#{<<"image">> => {bytes, binary:copy(<<255>>, 100000)}},
    [?assertEqual({ok, Value}, hstreamdb:value(record(Value, structured))) || Value <- [Small, Large]].

elixir_structs_round_trip_test() ->
    Date = #{calendar => 'Elixir.Calendar.ISO', year => 2026, month => 1, day => 31},
    Time = #{calendar => 'Elixir.Calendar.ISO', hour => 13, minute => 0, second => 59, microsecond => {999999, 6}},
    Naive = maps:merge(Date, Time),
    Utc = Naive#{time_zone => <<"Etc/UTC">>, zone_abbr => <<"UTC">>, utc_offset => 0, std_offset => 0},
    [
        ?assertEqual(Fields#{'__struct__' => Type}, read_as(Type, Fields#{'__struct__' => Type}, Codec))
     || {Type, Fields} <- [
            {'Elixir.Date', Date},
            {'Elixir.Time', Time#{microsecond := {120000, 3}}},
            {'Elixir.NaiveDateTime', Naive},
            {'Elixir.DateTime', Utc},
            {'Elixir.Decimal', #{sign => -1, coef => 50, exp => -3}}
        ],
        Codec <- [structured, #{v => Type}]
    ],
    Zoned = Utc#{'__struct__' => 'Elixir.DateTime', hour := 15, utc_offset := 3600, std_offset := 3600},
    ?assertEqual(Utc#{'__struct__' => 'Elixir.DateTime'}, read_as('Elixir.DateTime', Zoned, structured)),
    User = #{'__struct__' => 'Elixir.User', name => nil},
    ?assertEqual(User, read_as(User#{name := {optional, string}}, User, structured)),
    ?assertEqual(#{<<"name">> => undefined}, stored(User, structured)).

plain_strings_and_numbers_are_accepted_test() ->
    [
        ?assertEqual(Expected, read_as(Type, Plain, structured))
     || {Type, Plain, Expected} <- [
            {timestamp, <<"2026-01-31T14:00:05.123456+01:00">>, ?AT},
            {timestamp, <<"2026-01-31T13:00:05.123456">>, ?AT},
            {date, <<"2026-01-31">>, {date, {2026, 1, 31}}},
            {decimal, <<"12.50">>, {decimal, <<"12.50">>}},
            {decimal, 0.1, {decimal, <<"0.1">>}},
            {decimal, 7, {decimal, <<"7">>}},
            {uuid, string:uppercase(?UUID), ?UUID}
        ]
    ],
    Json = hstreamdb_testing:record(<<"{\"n\": {\"$numberLong\": \"7\"}, \"x\": {\"$numberDouble\": \"2.5\"}, \"other\": 2}">>),
    ?assertEqual({ok, #{n => 7, x => 2.5}}, hstreamdb:value(Json, #{n => integer, x => float})).

invalid_records_name_the_field_test() ->
    [
        assert_error(
            codec,
            "field \"lines\\[1\\]\\.x\": " ++ Reason,
            hstreamdb:value(record(#{lines => [undefined, #{x => Value}]}, structured), #{lines => [{optional, #{x => Type}}]})
        )
     || {Type, Value, Reason} <- [
            {integer, <<"one">>, "expected the type integer"},
            {integer, 1.5, "expected"},
            {integer, {decimal, <<"1.5">>}, "expected"},
            {string, undefined, "a value is required"},
            {uuid, <<"67e55044-10b1-426f-9247-bb680e5fe0cz">>, "expected"},
            {timestamp, <<"yesterday">>, "expected"},
            {'Elixir.Decimal', <<"NaN">>, "expected"},
            {{enum, [new]}, <<"old">>, "expected one of"},
            {[integer], 1, "expected a list"}
        ]
    ],
    assert_error(codec, "not a JSON object", hstreamdb:value(hstreamdb_testing:record(<<"[">>), structured)).

invalid_values_name_the_field_test() ->
    Deep = fun(Depth, Leaf) -> lists:foldl(fun(_, Inner) -> [Inner] end, Leaf, lists:seq(1, Depth)) end,
    [
        assert_error(invalid_argument, Pattern, hstreamdb_codec:encode(Codec, Value))
     || {Codec, Value, Pattern} <- [
            {structured, #{a => [1, #{b => self()}]}, "field \"a\\[1\\]\\.b\": .*Pid"},
            {structured, #{a => <<255>>}, "field \"a\": .*not UTF-8"},
            {structured, #{a => {date, {2026, 2, 30}}}, "field \"a\""},
            {structured, #{a => 1 bsl 300000}, "field \"a\": .*too many digits"},
            {structured, #{a => [1 | 2]}, "improper"},
            {structured, #{a => 1, <<"a">> => 2}, "keys"},
            {structured, #{a => Deep(100000, 1)}, "too deeply"},
            {structured, #{a => Deep(29, ?AT)}, "too deeply"},
            {structured, <<"text">>, "must be a map"},
            {?ORDER, (order(1))#{quantity := 1.5}, "field \"quantity\": expected"},
            {?ORDER, (order(1))#{colour => red}, "has no field colour"},
            {?ORDER, maps:remove(id, order(1)), "field \"id\": a value is required"},
            {?MODULE, circle, "raised error:function_clause"}
        ]
    ].

server_test_() ->
    hstreamdb_queue:suite([
        {"an invalid codec is refused", fun refused/1},
        {"a handler receives values, and invalid records follow on_error", fun handled/1},
        {"the records of messages are decoded on access", fun messages/1},
        {"a named producer has its codec, and forwards received records", fun named/1},
        {"SQL computes with the values", fun sql/1}
    ]).

refused(Url) ->
    #{client := Client, name := Name} = Queue = new(Url, #{}),
    [
        assert_error(invalid_argument, Pattern, hstreamdb:Open(Client, Name, #{codec => Codec}))
     || Open <- [producer, subscribe],
        {Codec, Pattern} <- [{lists, "a module that exports"}, {#{a => [#{b => int}]}, "field \"a.b\": int is not a type"}]
    ],
    finish(Queue).

handled(Url) ->
    #{client := Client, name := Name} = Queue = new(Url, #{}),
    {ok, Producer} = hstreamdb:producer(Client, Name, #{codec => ?ORDER}),
    assert_error(invalid_argument, "quantity", hstreamdb:append_many(Producer, [{"k", order(0)}, {"k", order(none)}])),
    {ok, _} = hstreamdb:append(Producer, "k", order(1)),
    append(Queue, [<<"{}">>]),
    {ok, Receipt} = hstreamdb:append_async(Producer, {<<"k">>, order(2), #{via => web}}),
    {ok, [_]} = hstreamdb:await(Receipt),
    {ok, #{acknowledged := 2}} = hstreamdb:close_producer(Producer),
    Test = self(),
    %% A retry of the invalid record would outlast the test.
    Handling = #{on_error => reject, retries => 1, retry_base_ms => ?NEVER_MS, retry_max_ms => ?NEVER_MS},
    start(Queue, #{options => #{codec => ?ORDER}, handler => Handling}, fun(#{value := Order, attributes := Attributes}) ->
        Test ! {call, {Order, Attributes}},
        ok
    end),
    ?assertEqual([{order(1), #{}}, {order(2), #{<<"via">> => <<"web">>}}], [await(call), await(call)]),
    [{<<"{}">>, Reason}] = dead_letters(Queue, 1),
    ?assertMatch({match, _}, re:run(Reason, "field \"[a-z_]+\": a value is required"), Reason),
    finish(Queue).

messages(Url) ->
    #{client := Client, name := Name} = Queue = new(Url, #{}),
    Invalid = hstreamdb_testing:record(<<1, 2, 3>>),
    {ok, _} = hstreamdb:append_many(Client, Name, [{"", {point, 1, 2}}, {"", {named, <<"a">>}}, Invalid], #{codec => ?MODULE}),
    {ok, Consumer} = hstreamdb:subscribe(Client, Name, #{codec => ?MODULE, active => once}),
    receive
        {hstreamdb_records, Consumer, #{records := Records}} ->
            ?assertMatch(
                [{ok, {point, 1, 2}}, {ok, {named, <<"a">>}}, {error, #{kind := codec, cause := {error, function_clause, _}}}],
                lists:map(fun hstreamdb:value/1, Records)
            )
    end,
    finish(Queue).

named(Url) ->
    #{client := Client, name := Name} = Queue = new(Url, #{}),
    {ok, Process} = hstreamdb_producer:start_link(#{name => typed, client => Client, stream => Name, options => #{codec => ?ORDER}}),
    hstreamdb_server:eventually(fun() -> is_pid(hstreamdb_names:whereis(typed)) end),
    {ok, _} = hstreamdb:append(typed, "k", order(1)),
    [Received] = hstreamdb_queue:read(Queue, Name, 1),
    {ok, _} = hstreamdb:append(typed, Received),
    ok = hstreamdb:flush(typed),
    ?assertEqual([{ok, order(1)}, {ok, order(1)}], [hstreamdb:value(Each, ?ORDER) || Each <- hstreamdb_queue:read(Queue, Name, 2)]),
    ok = gen_server:stop(Process),
    finish(Queue).

sql(Url) ->
    #{client := Client, name := Name} = Queue = new(Url, #{}),
    {ok, _} = hstreamdb:append_many(Client, Name, [{"", order(1 bsl 60)}, {"", order(1)}], #{codec => ?ORDER}),
    Sql = ["SELECT SUM(quantity) AS q, SUM(price) AS p, MAX(placed_at) AS t FROM `", Name, "` WHERE id = $1"],
    ?assertEqual(
        {ok, [#{<<"q">> => (1 bsl 60) + 1, <<"p">> => {decimal, <<"25.00">>}, <<"t">> => ?AT}]},
        hstreamdb_queue:rows(hstreamdb:execute(Client, Sql, [?UUID]))
    ),
    finish(Queue).
