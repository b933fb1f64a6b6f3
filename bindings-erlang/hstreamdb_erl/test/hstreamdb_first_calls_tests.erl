%% Tests the calls of a first program.
-module(hstreamdb_first_calls_tests).

-include_lib("eunit/include/eunit.hrl").
-include("hstreamdb_deadlines.hrl").

-import(hstreamdb_queue, [await/1, finish/1, read/3]).

-define(DAY, {date, {2026, 1, 31}}).
-define(DATE, #{'__struct__' => 'Elixir.Date', calendar => 'Elixir.Calendar.ISO', year => 2026, month => 1, day => 31}).

first_calls_test_() ->
    hstreamdb_queue:suite([
        {"the settings of the manual of 1.0 are accepted, and other years are refused", fun manual/1},
        {"execute returns rows and a count, with parameters and a codec", fun executed/1},
        {"a timeout ends the wait for all rows", fun timed_out/1},
        {"a plain map keeps its Elixir values on every way back", fun elixir_values/1},
        {"a client appends one record, and all forms name their options", fun appended/1},
        {"options in place of a producer's payload cause a warning", fun swapped/1},
        {"a reader's records are folded and enumerated with its codec", fun folded/1},
        {"a record whose call has crashed keeps its place in its key", fun held/1},
        {"calls by name wait for the setup, which is retried", fun set_up/1}
    ]).

new(Url, Options) -> hstreamdb_queue:new(Url, Options, #{}).

manual(_Url) ->
    {ok, Server} = hstreamdb_testing:start(#{edition => 2028}),
    Url = hstreamdb_testing:url(Server),
    {ok, Client} = hstreamdb:connect(Url, #{edition => 2028}),
    ok = hstreamdb:close(Client),
    ?assertMatch({error, #{kind := invalid_argument}}, hstreamdb:connect(Url, #{edition => 2027})),
    ok = hstreamdb_testing:stop(Server),
    ?assertMatch({error, <<_/binary>>}, hstreamdb_testing:start(#{edition => 2027})).

executed(Url) ->
    #{client := Client} = Queue = new(Url, #{}),
    ?assertMatch({ok, #{row_count := undefined}}, hstreamdb:execute(Client, "CREATE TABLE stock (id BIGINT PRIMARY KEY, due DATE)")),
    ?assertMatch({ok, #{row_count := 1, rows := []}}, hstreamdb:execute(Client, "INSERT INTO stock VALUES ($1, $2)", [1, ?DAY])),
    Update = "UPDATE stock SET due = due WHERE id = $id RETURNING due",
    Outcome = #{rows => [#{<<"due">> => ?DAY}], row_count => 1, columns => [<<"due">>], warnings => []},
    ?assertEqual({ok, Outcome}, hstreamdb:execute(Client, Update, #{id => 1})),
    ?assertMatch({ok, #{rows := [#{<<"due">> := #{day := 31}}]}}, hstreamdb:execute(Client, Update, #{params => #{id => 1}, native => elixir})),
    ?assertMatch({ok, #{rows := [#{due := ?DAY}]}}, hstreamdb:execute(Client, Update, [{id, 1}, {codec, #{due => date}}])),
    ?assertMatch({ok, #{rows := [#{id := 1}]}}, hstreamdb:execute(Client, "SELECT * FROM stock", #{codec => #{id => integer}})),
    Refused = hstreamdb:execute(Client, Update, #{id => 1}, #{codec => #{due => integer}}),
    ?assertMatch({error, #{kind := codec, may_have_been_applied := true}}, Refused),
    finish(Queue).

held(Url) ->
    Queue = hstreamdb_queue:new(Url, #{}),
    ok = hstreamdb_queue:append(Queue, [<<"paid">>, <<"shipped">>]),
    Test = self(),
    Calls = counters:new(1, []),
    Handle = fun(#{payload := Payload}) ->
        Test ! {called, Payload},
        ok = counters:add(Calls, 1, 1),
        counters:get(Calls, 1) > 1 orelse error(database_down),
        ok
    end,
    Process = hstreamdb_queue:start(Queue, #{}, Handle),
    ?assertEqual([<<"paid">>, <<"paid">>, <<"shipped">>], [await(called) || _ <- lists:seq(1, 3)]),
    ok = gen_server:stop(Process),
    finish(Queue).

timed_out(Url) ->
    #{client := Client, name := Name} = Queue = new(Url, #{}),
    Waiting = ["SELECT * FROM `", Name, "` EMIT CHANGES LIMIT 1"],
    ?assertMatch({error, #{kind := timeout}}, hstreamdb:query_all(Client, Waiting, #{timeout_ms => 200})),
    finish(Queue).

elixir_values(Url) ->
    #{client := Client, name := Name} = Queue = new(Url, #{native => elixir}),
    Price = #{'__struct__' => 'Elixir.Decimal', sign => 1, coef => 950, exp => -2},
    Values = [#{<<"due">> => ?DATE, <<"price">> => Price, <<"n">> => 1 bsl 60 + 1, <<"note">> => nil}, #{<<"note">> => nil}],
    {ok, Producer} = hstreamdb:producer(Client, Name),
    {ok, _} = hstreamdb:append_many(Producer, [{nil, Value} || Value <- Values]),
    {Test, Expected, Records} = {self(), [{ok, Value} || Value <- Values], read(Queue, Name, 2)},
    ?assertEqual(Expected, lists:map(fun hstreamdb:value/1, Records)),
    ?assertEqual(Expected, lists:map(fun hstreamdb:record_to_row/1, Records)),
    ?assertEqual({ok, #{due => ?DATE}}, hstreamdb:value(hd(Records), #{due => date})),
    {ok, #{rows := [Row, _]}} = hstreamdb:execute(Client, ["SELECT * FROM `", Name, "`"]),
    ?assertEqual(hd(Values), Row),
    Process = hstreamdb_queue:start(Queue, #{}, fun(Record) -> Test ! {value, hstreamdb:value(Record)}, ok end),
    ?assertEqual(Expected, [await(value) || _ <- Values]),
    ok = gen_server:stop(Process),
    finish(Queue).

appended(Url) ->
    #{client := Client, name := Name, dead := Other} = Queue = new(Url, #{}),
    Append = fun(Key) -> hstreamdb:append(Client, Name, #{n => 1}, #{key => k, attributes => #{a => b}, idempotency_key => Key}) end,
    ?assertEqual([false, true], [hstreamdb:is_duplicate(Id) || Key <- [42, "42"], {ok, Id} <- [Append(Key)]]),
    {ok, _} = hstreamdb:append(Client, Other, hd(read(Queue, Name, 1))),
    ?assertMatch([#{key := <<"k">>, attributes := #{<<"a">> := <<"b">>}}], read(Queue, Other, 1)),
    {ok, Producer} = hstreamdb:producer(Client, Name),
    [
        ?assertMatch({error, #{message := <<"append has no option delay (use delay_ms);", _/binary>>}}, Result)
     || Result <- [
            hstreamdb:append(Client, Name, #{}, #{delay => 1}),
            hstreamdb:append(Producer, nil, #{}, #{delay => 1}),
            hstreamdb:append_many(Client, Name, [{nil, #{}}], #{delay => 1})
        ]
    ],
    finish(Queue).

times_may_be_text_test() ->
    [
        ?assertEqual({[], [2001], []}, hstreamdb_append_options:annotations(hstreamdb_append_options:bulk(#{deliver_at => Time}), [record]))
     || Time <- ["1970-01-01T01:00:02.001+01:00", ["1970-01-01T00:00:02.001Z"], <<"1970-01-01T00:00:02.0001Z">>]
    ].

a_payload_with_a_further_field_is_not_taken_for_options_test() ->
    ?assertNot(hstreamdb_append_options:looks_like_options(#{key => 1, value => 2})),
    ?assertNot(hstreamdb_append_options:looks_like_options(#{})).

swapped(Url) ->
    #{client := Client, name := Name} = Queue = new(Url, #{}),
    {ok, Producer} = hstreamdb:producer(Client, Name),
    ok = logger:add_handler(swapped, hstreamdb_test_log, #{config => self()}),
    {ok, _} = hstreamdb:append(Producer, <<"hello">>, #{key => <<"a">>, delay_ms => 1}),
    % The caller's own process logs, so the event has arrived.
    receive
        #{level := warning, msg := {"append(Producer, Key, Payload) stores its third argument" ++ _, []}} -> ok
    after 0 -> error(no_warning)
    end,
    ok = logger:remove_handler(swapped),
    finish(Queue).

folded(Url) ->
    #{client := Client, name := Name} = Queue = new(Url, #{}),
    [hstreamdb_queue:append(Queue, Batch) || Batch <- [[#{n => 1}, #{n => 2}], [#{n => 3}]]],
    Open = fun(Type) -> element(2, hstreamdb:stream_reader(Client, Name, #{until => latest, codec => #{n => Type}})) end,
    Add = fun(#{value := #{n := N}}, Seen) -> [N | Seen] end,
    ?assertEqual({ok, [3, 2, 1]}, hstreamdb:fold_records(Open(integer), Add, [])),
    ?assertMatch({error, #{kind := codec}}, hstreamdb:fold_records(Open(date), Add, [])),
    {suspended, [1], Resume} = (hstreamdb:records(Open(integer)))({cont, []}, fun(Record, Seen) -> {suspend, Add(Record, Seen)} end),
    ?assertMatch({suspended, [2], _}, Resume({cont, []})),
    finish(Queue).

set_up(Url) ->
    Setup = fun(Client) ->
        case put(has_failed, true) of
            undefined -> {ok, _} = hstreamdb:get_stream(Client, "missing");
            true -> hstreamdb:create_queue(Client, "emails")
        end
    end,
    Options = #{total_timeout_ms => ?HANG_MS},
    {ok, Process} = hstreamdb_connection:start_link(#{name => db, url => Url, options => Options, setup => Setup}),
    ?assertMatch({ok, _}, hstreamdb:append(db, "emails", #{to => ada})),
    ok = gen_server:stop(Process).
