%% Tests the values, warnings and lifetime of queries. The conformance scenarios cover ordinary rows.
-module(hstreamdb_query_tests).

-include_lib("eunit/include/eunit.hrl").
-include("hstreamdb_deadlines.hrl").

-define(NOON, {{2026, 1, 2}, {12, 0, 0}}).

query_test_() ->
    Tests = [
        {"values come back with their types", fun values/1},
        {"Elixir structs are parameters", fun structs/1},
        {"an error names the parameter or option", fun refusals/1},
        {"a charlist parameter is logged, unless the statement expects an array", fun charlist/1},
        {"a result record has native values", fun result_record/1},
        {"a waiting read logs dropped rows", fun warnings/1},
        {"a query ends with its process, even during a read", fun killed/1},
        {"a query outlives its first process, but not its owner", fun owner/1},
        {"every read returns the error until the query is closed", fun repeated_error/1}
    ],
    {setup, fun hstreamdb_server:start/0, fun hstreamdb_server:stop/1, fun({_, _, Url}) ->
        [{timeout, ?TEST_SECS, {Title, fun() -> with_client(Url, Test) end}} || {Title, Test} <- Tests]
    end}.

with_client(Url, Test) ->
    {ok, Client} = hstreamdb:connect(Url),
    Test(Client),
    ok = hstreamdb:close(Client).

echo(Client, Value) ->
    {ok, [#{<<"v">> := Echoed}]} = hstreamdb:query_all(Client, "SELECT $v AS v", #{v => Value}),
    Echoed.

values(Client) ->
    [
        ?assertEqual(Value, echo(Client, Value))
     || Value <- [
            undefined,
            true,
            -(1 bsl 63),
            2.5,
            <<"it's">>,
            {bytes, <<0, 255>>},
            {decimal, <<"-12.50">>},
            {time, {3, 4, 5.123456}},
            {timestamp, ?NOON},
            {interval, {1, 2, 3000000}},
            [#{<<"$ref">> => {date, {2026, 1, 2}}}]
        ]
    ],
    Deep = lists:foldl(fun(_, Inner) -> #{<<"a">> => [Inner]} end, 1, lists:seq(1, 12)),
    ?assertEqual(Deep, echo(Client, Deep)),
    ?assertEqual({timestamp, ?NOON}, echo(Client, ?NOON)),
    ?assertEqual({decimal, integer_to_binary(1 bsl 80)}, echo(Client, 1 bsl 80)).

structs(Client) ->
    Noon = #{year => 2026, month => 1, day => 2, hour => 12, minute => 0, second => 0, microsecond => {0, 0}},
    [
        ?assertEqual(Expected, echo(Client, Fields#{'__struct__' => Name, calendar => 'Elixir.Calendar.ISO'}))
     || {Name, Fields, Expected} <- [
            {'Elixir.Date', Noon, {date, {2026, 1, 2}}},
            {'Elixir.Time', Noon, {time, {12, 0, 0}}},
            {'Elixir.NaiveDateTime', Noon, {timestamp, ?NOON}},
            {'Elixir.DateTime', Noon#{hour := 13, utc_offset => 3600, std_offset => 0}, {timestamp, ?NOON}},
            {'Elixir.Decimal', #{sign => -1, coef => 1050, exp => -3}, {decimal, <<"-1.050">>}},
            {'Elixir.MapSet', #{map => #{7 => []}}, [7]}
        ]
    ].

refusals(Client) ->
    [
        refused("parameter \\$2\\.a\\[0\\].*" ++ Reason, hstreamdb:query(Client, "SELECT $1, $2", [1, #{a => [Value]}]))
     || {Value, Reason} <- [
            {self(), "Pid"},
            {{decimal, <<"1e9999">>}, "exponent"},
            {<<255>>, "not UTF-8"},
            {{date, {2026, 2, 30}}, "not a valid date"},
            {lists:foldl(fun(_, Inner) -> #{a => Inner} end, 1, lists:seq(1, 1000)), "nested deeper"}
        ]
    ],
    refused("a list or a map", hstreamdb:query(Client, "SELECT $1", 1)),
    refused("unknown option nativ", hstreamdb:query(Client, "SELECT 1", [], #{nativ => true})),
    refused("takes true or elixir", hstreamdb:query(Client, "SELECT 1", [], #{native => false})),
    refused("takes true or elixir", hstreamdb:execute(Client, "SELECT 1", #{native => false})),
    ok = hstreamdb:create_stream(Client, "endless", #{}),
    refused("no last row", hstreamdb:query_all(Client, "SELECT * FROM endless")),
    ?assertEqual(ok, hstreamdb:delete_stream(Client, "endless")).

refused(Pattern, {error, #{kind := invalid_argument, message := Message}}) ->
    ?assertMatch({match, _}, re:run(Message, Pattern), Message).

charlist(Client) ->
    ok = logger:add_handler(?MODULE, hstreamdb_test_log, #{config => self()}),
    Warns = fun(Call, Sql, Parameters) ->
        persistent_term:erase(hstreamdb_once:key(charlist)),
        {ok, _} = hstreamdb:Call(Client, Sql, Parameters),
        %% The calling process runs the handler.
        receive
            #{msg := {"a SQL parameter that looks like a string" ++ _, _}} -> true
        after 0 -> false
        end
    end,
    ok = hstreamdb:create_stream(Client, "drinks", #{}),
    ?assert(Warns(execute, "SELECT $1 AS a, $2 AS b", [1, "tea"])),
    ?assert(Warns(execute, "INSERT INTO drinks (name) VALUES ($name);", #{name => "tea"})),
    ?assertNot(Warns(execute, "SELECT $1 AS a, $2 AS b, $3 AS c", [<<"tea">>, [], [1, 2]])),
    ?assertNot(Warns(execute, "SELECT 101 = ANY($1) AS a", [[101, 102]])),
    ?assertNot(Warns(execute, "SELECT $1::int[] AS a", [[101, 102]])),
    ok = logger:remove_handler(?MODULE).

result_record(Client) ->
    ok = hstreamdb:create_stream(Client, "days", #{}),
    {ok, _} = hstreamdb:execute(Client, "INSERT INTO days (day) VALUES (DATE '2026-01-02');"),
    {ok, Reader} = hstreamdb:stream_reader(Client, "days", #{}),
    {ok, [Record]} = hstreamdb:read(Reader, infinity),
    ?assertEqual({ok, #{<<"day">> => {date, {2026, 1, 2}}}}, hstreamdb:record_to_row(Record)),
    ?assertMatch({error, #{kind := codec}}, hstreamdb:record_to_row(Record#{kind := raw})).

warnings(Client) ->
    ok = hstreamdb:create_stream(Client, "dropped", #{}),
    ok = logger:add_handler(?MODULE, hstreamdb_test_log, #{config => self()}),
    {ok, Rows} = hstreamdb:query(Client, "SELECT COUNT(*) FROM TUMBLE(dropped, at, INTERVAL 1 MINUTE) EMIT CHANGES"),
    spawn_link(fun() -> eof = hstreamdb:read_rows(Rows, infinity) end),
    {ok, _} = hstreamdb:append_many(Client, "dropped", [{nil, #{at => soon}}]),
    receive
        #{level := warning, meta := #{domain := [hstreamdb], reason := Reason, rows := 1}} ->
            ?assertMatch(#{warnings := [#{reason := Reason, rows := 1}]}, hstreamdb:query_info(Rows))
    end,
    ok = logger:remove_handler(?MODULE),
    ok = hstreamdb:close_query(Rows),
    {ok, _} = hstreamdb:execute(Client, "CREATE VIEW zero AS SELECT SUM(n) AS n FROM dropped;"),
    {ok, _} = hstreamdb:append_many(Client, "dropped", [{nil, #{n => 0}}]),
    Count = counters:new(1, []),
    Options = #{on_warning => fun(#{rows := 1}) -> counters:add(Count, 1, 1) end},
    ?assertEqual({ok, [#{<<"n">> => undefined}]}, hstreamdb:query_all(Client, "SELECT 1 / n AS n FROM zero", [], Options)),
    ?assertEqual(1, counters:get(Count, 1)).

killed(Client) ->
    ok = hstreamdb:create_stream(Client, "killed", #{}),
    Test = self(),
    Process = spawn(fun() ->
        {ok, Rows} = hstreamdb:query(Client, "SELECT * FROM killed"),
        Test ! started,
        hstreamdb:read_rows(Rows, ?NEVER_MS)
    end),
    receive
        started -> hstreamdb_server:eventually(fun() -> process_info(Process, status) =:= {status, waiting} end)
    end,
    true = garbage_collect(Process),
    %% A stream cannot be deleted while a query reads it.
    ?assertMatch({error, #{kind := failed_precondition}}, hstreamdb:delete_stream(Client, "killed")),
    exit(Process, kill),
    hstreamdb_server:eventually(fun() -> hstreamdb:delete_stream(Client, "killed") =:= ok end).

owner(Client) ->
    ok = hstreamdb:create_stream(Client, "owned", #{}),
    Owner = spawn(timer, sleep, [infinity]),
    {_, Monitor} = spawn_monitor(fun() -> exit(hstreamdb:query(Client, "SELECT n FROM owned", [], #{owner => Owner})) end),
    receive
        {'DOWN', Monitor, process, _, {ok, Rows}} ->
            {ok, _} = hstreamdb:append_many(Client, "owned", [{nil, #{n => 1}}]),
            ?assertEqual({ok, [#{<<"n">> => 1}]}, hstreamdb:read_rows(Rows, infinity)),
            exit(Owner, kill),
            ?assertEqual(eof, hstreamdb:read_rows(Rows, infinity))
    end.

repeated_error(Client) ->
    ok = hstreamdb:create_stream(Client, "gone", #{}),
    {ok, Rows} = hstreamdb:query(Client, "SELECT * FROM gone"),
    ok = hstreamdb:delete_stream(Client, "gone", #{force => true}),
    {error, _} = Error = hstreamdb:read_rows(Rows, infinity),
    ?assertEqual(Error, hstreamdb:read_rows(Rows, infinity)),
    ok = hstreamdb:close_query(Rows),
    ?assertEqual(eof, hstreamdb:read_rows(Rows, infinity)).
