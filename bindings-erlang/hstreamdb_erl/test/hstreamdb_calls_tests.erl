%% Tests the Erlang forms of the arguments, results and errors of management calls.
-module(hstreamdb_calls_tests).

-include_lib("eunit/include/eunit.hrl").
-include("hstreamdb.hrl").
-include("hstreamdb_deadlines.hrl").

calls_test_() ->
    {setup,
        fun() ->
            Server = hstreamdb_server:start(),
            {ok, Client} = hstreamdb:connect(hstreamdb_server:url(Server)),
            {Server, Client}
        end,
        fun({Server, Client}) ->
            ok = hstreamdb:close(Client),
            hstreamdb_server:stop(Server)
        end,
        fun({_, Client}) ->
            [
                {timeout, ?TEST_SECS, {Name, fun() -> Test(Client) end}}
             || {Name, Test} <- [
                    {"older functions keep their return values", fun older_functions/1},
                    {"resource descriptions are maps with atom keys", fun descriptions/1},
                    {"text arguments are accepted in every form", fun texts/1},
                    {"a query, a view and their rows", fun queries/1},
                    {"statistics and nodes", fun stats/1},
                    {"wrong arguments are refused by name", fun refused/1},
                    {"a call has a timeout of its own", fun own_timeout/1},
                    {"unsupported terms are invalid arguments", fun strange_terms/1}
                ]
            ]
        end}.

older_functions(Client) ->
    [Stream, Other] = [hstreamdb_server:unique("calls") || _ <- [1, 2]],
    ok = hstreamdb:create_stream(Client, Stream),
    ok = hstreamdb:create_stream(Client, Other, #{shard_count => 2}),
    {ok, Names} = hstreamdb:list_streams(Client),
    ?assertEqual([list_to_binary(Other)], [Name || Name <- Names, Name =:= list_to_binary(Other)]),
    ?assertEqual({ok, [list_to_binary(Other)]}, hstreamdb:list_streams(Client, Other)),
    ?assertEqual({ok, [list_to_binary(Other)]}, hstreamdb:list_streams(Client, #{prefix => Other})),
    ok = hstreamdb:create_subscription(Client, Stream, Stream),
    ?assertEqual({ok, [list_to_binary(Stream)]}, hstreamdb:list_subscriptions(Client, Stream)),
    {ok, Details} = hstreamdb:get_subscription(Client, Stream),
    ?assertMatch(#{stream := _, offset := earliest, ack_timeout_secs := 600, checkpoints := #{}}, Details),
    ?assertMatch({error, #{kind := failed_precondition}}, hstreamdb:delete_stream(Client, Stream)),
    ok = hstreamdb:delete_subscription(Client, Stream),
    ok = hstreamdb:delete_stream(Client, Stream, #{force => true}),
    ok = hstreamdb:delete_stream(Client, Stream, #{ignore_missing => true}).

descriptions(Client) ->
    Stream = hstreamdb_server:unique("described"),
    ok = hstreamdb:create_stream(Client, Stream, #{shard_count => 2}),
    {ok, [First, #{'end' := End}]} = hstreamdb:list_shards(Client, Stream),
    %% Hashes have 128 bits.
    ?assertMatch(#{start := 0, id := _}, First),
    ?assertEqual((1 bsl 128) - 1, End),
    {ok, #{id := Shard}} = hstreamdb:shard_for_key(Client, Stream, "key"),
    {ok, #record_id{shard_id = Shard}} = hstreamdb:tail_record_id(Client, Stream, Shard),
    ?assertEqual({ok, true}, hstreamdb:stream_exists(Client, Stream)),
    ?assertEqual({ok, false}, hstreamdb:stream_exists(Client, "nothing")).

texts(Client) ->
    [?assertEqual({ok, <<"h\xc3\xa9">>}, hstreamdb:echo(Client, Text)) || Text <- ["h\x{e9}", <<"h\x{e9}"/utf8>>, ["h", 233], 'h\x{e9}']].

queries(Client) ->
    [Stream, View] = ["q" ++ integer_to_list(erlang:unique_integer([positive])) || _ <- [1, 2]],
    ok = hstreamdb:create_stream(Client, Stream),
    Sql = ["CREATE VIEW ", View, " AS SELECT word, COUNT(*) AS c FROM ", Stream, " GROUP BY word;"],
    {ok, #{state := State, sources := [Source]}} = hstreamdb:create_query(Client, View ++ "q", Sql),
    ?assert(is_atom(State)),
    ?assertEqual(list_to_binary(Stream), Source),
    {ok, _} = hstreamdb:append_many(Client, Stream, [{"k", #{word => <<"a">>, n => 9007199254740993}}]),
    {ok, #{rows := [Row]}} = hstreamdb:execute(Client, ["SELECT * FROM ", View, ";"]),
    ?assertEqual([<<"c">>, <<"word">>], lists:sort(maps:keys(Row))),
    {ok, [_ | _]} = hstreamdb:list_queries(Client),
    {ok, [_ | _]} = hstreamdb:list_views(Client).

stats(Client) ->
    {ok, #{nodes := [#{address := Node, state := running}]}} = hstreamdb:describe_cluster(Client),
    ?assertMatch([#{address := Node}], hstreamdb:nodes(Client)),
    Stream = hstreamdb_server:unique("counted"),
    ok = hstreamdb:create_stream(Client, Stream),
    {ok, _} = hstreamdb:append_many(Client, Stream, [{"k", "x"}]),
    {ok, #{totals := Totals, failures := []}} = hstreamdb:get_stats_all_nodes(Client, ["stream.append_total"]),
    ?assert(is_map(Totals)),
    ?assertMatch({ok, _}, hstreamdb:stream_time_series(Client, Node, append_in_records, Stream, [60, 0.5])).

refused(Client) ->
    [
        begin
            {error, #{kind := invalid_argument, message := Message}} = Call(),
            ?assertMatch({match, _}, re:run(Message, Word))
        end
     || {Word, Call} <- [
            {"shards", fun() -> hstreamdb:create_stream(Client, "s", #{shards => 1}) end},
            {"forced", fun() -> hstreamdb:delete_stream(Client, "s", #{forced => true}) end},
            {"kind", fun() -> hstreamdb:lookup_resource(Client, table, "s") end},
            {"shard_id", fun() -> hstreamdb:lookup_shard(Client, -1) end},
            {"owner", fun() -> hstreamdb:register_schema(Client, #{columns => []}) end}
        ]
    ].

own_timeout(Client) ->
    ?assertEqual({ok, <<"x">>}, hstreamdb:echo(Client, "x", #{total_timeout_ms => ?HANG_MS})),
    ?assertMatch({error, #{kind := invalid_argument}}, hstreamdb:echo(Client, "x", #{total_timeout_ms => soon})).

strange_terms(Client) ->
    Deep = lists:foldl(fun(_, Inner) -> #{a => [Inner]} end, #{}, lists:seq(1, 100000)),
    [
        ?assertMatch({error, #{kind := invalid_argument}}, hstreamdb:create_connector(Client, "c", sink, "x", #{a => Term}))
     || Term <- [Deep, self(), make_ref(), fun() -> ok end, {1, 2}, 1 bsl 200]
    ].
