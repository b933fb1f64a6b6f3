%% Tests that a value is stored unchanged or rejected with its field name, and that received records can be appended.
-module(hstreamdb_values_tests).

-include_lib("eunit/include/eunit.hrl").
-include("hstreamdb_deadlines.hrl").

-define(DATE, #{calendar => 'Elixir.Calendar.ISO', year => 2026, month => 1, day => 2}).
-define(TIME, #{calendar => 'Elixir.Calendar.ISO', hour => 3, minute => 4, second => 5, microsecond => {60000, 3}}).

struct(Name, Fields) -> Fields#{'__struct__' => list_to_atom("Elixir." ++ Name)}.

date_time(Offset, Summer) ->
    struct("DateTime", (maps:merge(?DATE, ?TIME))#{utc_offset => Offset, std_offset => Summer}).

stored(Value) ->
    {ok, Encoded} = hstreamdb:hrecord_encode(#{value => Value}),
    {ok, #{<<"value">> := Stored}} = hstreamdb:hrecord_decode(Encoded),
    Stored.

values_keep_their_content_test() ->
    [
        ?assertEqual(Expected, stored(Value))
     || {Value, Expected} <- [
            {struct("Date", ?DATE), #{<<"$date">> => <<"2026-01-02">>}},
            {struct("Time", maps:merge(?TIME, #{microsecond => {0, 0}})), #{<<"$time">> => <<"03:04:05">>}},
            {struct("NaiveDateTime", maps:merge(?DATE, ?TIME)), <<"2026-01-02T03:04:05.060">>},
            {date_time(0, 0), #{<<"$timestamp">> => <<"2026-01-02T03:04:05.060Z">>}},
            {date_time(-12600, 3600), #{<<"$timestamp">> => <<"2026-01-02T05:34:05.060Z">>}},
            {struct("Decimal", #{sign => -1, coef => 1050, exp => -3}), #{<<"$numberDecimal">> => <<"-1.050">>}},
            {struct("MapSet", #{map => #{7 => []}}), [7]},
            {struct("User", #{id => 1}), #{<<"__struct__">> => <<"Elixir.User">>, <<"id">> => 1}},
            {#{nil => nil, 1 => ok}, #{<<"nil">> => undefined, <<"1">> => <<"ok">>}},
            {9007199254740993, #{<<"$numberLong">> => <<"9007199254740993">>}}
        ]
    ].

errors_name_the_field_test() ->
    [
        begin
            {error, #{kind := invalid_argument, message := Message}} =
                hstreamdb:hrecord_encode(#{lines => [#{}, #{x => Value}]}),
            ?assertMatch({match, _}, re:run(Message, "field \"lines\\[1\\]\\.x\": .*" ++ Reason), Message)
        end
     || {Value, Reason} <- [
            {<<16#9f, 16#ff>>, "not UTF-8"},
            {#{<<16#ff>> => 1}, "a key"},
            {#{"name" => 1}, "a key"},
            {#{a => 1, <<"a">> => 2}, "two keys"},
            {{1, 2}, "tuple"},
            {[1 | 2], "improper"},
            {self(), "Pid"},
            {struct("Date", maps:merge(?DATE, #{calendar => other})), "Calendar.ISO"},
            {struct("Decimal", #{sign => 1, coef => 'NaN', exp => 0}), "not finite"}
        ]
    ].

deep_values_are_refused_test() ->
    [
        ?assertMatch(
            {error, #{kind := invalid_argument}},
            hstreamdb:hrecord_encode(#{a => lists:foldl(fun(_, Inner) -> Wrap(Inner) end, 1, lists:seq(1, Depth))})
        )
     || Depth <- [31, 1000],
        Wrap <- [fun(Inner) -> #{a => Inner} end, fun(Inner) -> struct("MapSet", #{map => #{Inner => []}}) end]
    ].

server_test_() ->
    {setup, fun hstreamdb_server:start/0, fun hstreamdb_server:stop/1, fun({_, _, Url}) ->
        {timeout, ?TEST_SECS, {"a received record keeps its kind, key and attributes", fun() -> forwarded(Url) end}}
    end}.

forwarded(Url) ->
    {ok, Client} = hstreamdb:connect(Url),
    ok = hstreamdb:create_stream(Client, "s", #{}),
    {ok, Producer} = hstreamdb:producer(Client, "s"),
    {ok, _} = hstreamdb:append_many(Producer, [{"a", #{n => 1}, [{tenant, "x"}]}, {"b", <<255>>}]),
    {ok, Reader} = hstreamdb:single_shard_reader(Client, "s", #{}),
    [Structured, Raw] = read(Reader, 2),
    ?assertMatch(#{kind := hrecord, attributes := #{<<"tenant">> := <<"x">>}}, Structured),
    Renamed = Structured#{key := <<"c">>},
    {ok, _} = hstreamdb:append(Producer, Structured),
    {ok, _} = hstreamdb:append_many(Producer, [Raw, Renamed]),
    {ok, _} = hstreamdb:append_many(Client, "s", [Structured, {"a", hstreamdb_client:hrecord(Structured)}]),
    Content = fun(Records) -> [maps:without([id, publish_time_ms], Record) || Record <- Records] end,
    ?assertEqual(Content([Structured, Raw, Renamed, Structured, Structured]), Content(read(Reader, 5))),
    {error, #{kind := invalid_argument, message := Message}} =
        hstreamdb:create_connector(Client, "c", sink, "jsonl", #{password => <<255>>}),
    ?assertMatch({match, _}, re:run(Message, "field \"password\": .*not UTF-8"), Message),
    ok = hstreamdb:close(Client).

read(_Reader, 0) ->
    [];
read(Reader, Count) ->
    {ok, Records} = hstreamdb:read(Reader, ?HANG_MS),
    Records ++ read(Reader, Count - length(Records)).
