%% Tests programs written for the upstream client, `hstreamdb_erl' 0.5.
-module(hstreamdb_published_tests).

-include_lib("eunit/include/eunit.hrl").
-include_lib("hstreamdb_erl/include/hstreamdb_client.hrl").
-include("hstreamdb_deadlines.hrl").

-export([on_flush_result/2]).

-define(DAY, 86400).

published_test_() ->
    {setup,
        fun() ->
            {ok, _} = application:ensure_all_started(hstreamdb_erl),
            hstreamdb_server:start()
        end,
        fun(Server) ->
            hstreamdb_server:stop(Server),
            application:stop(hstreamdb_erl)
        end,
        fun(Server) ->
            [
                {timeout, ?TEST_SECS, {spawn, {Name, fun() -> Test(Server) end}}}
             || {Name, Test} <- [
                    {"the calls of the EMQX bridge", fun bridge/1},
                    {"clients", fun clients/1},
                    {"only the upstream call refuses a stream that exists", fun existing/1},
                    {"single calls fail promptly without a server", fun outage/1},
                    {"an Elixir program gets no advice about Erlang's values", fun in_elixir/1},
                    {"producers", fun producers/1},
                    {"a producer takes records before there is a server", fun early_records/1},
                    {"readers of a key", fun readers/1},
                    {"functions that both APIs share dispatch on the handle", fun same_names/1}
                ]
            ]
        end}.

url(Server) ->
    <<"hstream://", Hosts/binary>> = hstreamdb_server:url(Server),
    "http://" ++ binary_to_list(Hosts).

options(Server) -> #{url => url(Server), rpc_options => #{pool_size => 1, gun_opts => #{retry => 0, transport_opts => [inet, {nodelay, true}]}}, grpc_timeout => ?HANG_MS}.

stream(Server) ->
    Name = hstreamdb_server:unique("published"),
    {ok, Client} = hstreamdb_client:start(options(Server)),
    ok = hstreamdb_client:create_stream(Client, Name, 1, ?DAY, 2),
    {Client, Name}.

%% A typical bridge: a connector checks its client and stops it, and each action has a producer with a binary name.
%% Messages are appended singly, or in asynchronous batches.
bridge(Server) ->
    {_, Stream} = stream(Server),
    ClientOptions = options(Server),
    Check = fun() ->
        {ok, Client} = hstreamdb:start_client(ClientOptions),
        ok = hstreamdb_client:echo(Client),
        _ = hstreamdb:stop_client(Client)
    end,
    Check(),
    Self = self(),
    Producer = list_to_binary("backend_hstream_producer:" ++ Stream),
    ProducerOptions = #{
        stream => Stream,
        buffer_options => #{
            interval => 100, callback => {?MODULE, on_flush_result, [Self]}, max_records => 10, max_batches => 500
        },
        buffer_pool_size => 8,
        writer_options => #{grpc_timeout => ?HANG_MS},
        writer_pool_size => 8,
        client_options => ClientOptions
    },
    ok = hstreamdb:start_producer(Producer, ProducerOptions),
    {error, {already_started, _}} = hstreamdb:start_producer(Producer, ProducerOptions),
    _ = hstreamdb:stop_producer(Producer),
    ok = hstreamdb:start_producer(Producer, ProducerOptions),
    Record = fun(N) -> hstreamdb:to_record("client-1", raw, integer_to_binary(N)) end,
    {ok, #{}} = hstreamdb:append_flush(Producer, Record(1)),
    [ok = hstreamdb:append(Producer, Record(N)) || N <- lists:seq(2, 30)],
    Check(),
    %% The callback receives only the asynchronous appends.
    ?assertEqual(29, length(results(Stream, 29))),
    _ = hstreamdb:stop_producer(Producer),
    ?assertExit({noproc, _}, hstreamdb:append(Producer, Record(31))).

on_flush_result({{flush, Stream, 1}, {ok, Id}}, Test) -> Test ! {flushed, Stream, Id};
on_flush_result({{flush, Stream, 1}, {error, Reason}}, Test) -> Test ! {failed, Stream, Reason}.

results(_Stream, 0) -> [];
results(Stream, Left) ->
    receive
        {flushed, Stream, #{shardId := _, batchId := _, batchIndex := _} = Id} -> [Id | results(Stream, Left - 1)]
    after ?HANG_MS -> error({missing, Left})
    end.

clients(Server) ->
    {Client, Stream} = stream(Server),
    {ok, [#{shardId := Shard, startHashRangeKey := <<"0">>}, _]} = hstreamdb_client:list_shards(Client, Stream),
    {ok, {<<"127.0.0.1">>, Port}} = hstreamdb_client:lookup_shard(Client, Shard),
    ?assert(is_integer(Port)),
    {ok, {_, Port}} = hstreamdb_client:lookup_resource(Client, 0, Stream),
    {ok, {_, Port}} = hstreamdb_client:lookup_key(Client, "k"),
    Records = [#{header => #{flag => 1, key => "k"}, payload => <<"x">>}],
    {ok, #{recordIds := [Id]}} = hstreamdb_client:append(Client, #{
        stream_name => Stream, records => Records, shard_id => Shard, compression_type => gzip
    }),
    {ok, Points} = hstreamdb_client:trim(Client, Stream, [Id]),
    ?assertMatch([{_, <<_/binary>>}], maps:to_list(Points)),
    {ok, _} = hstreamdb_client:connect(Client, "127.0.0.1", Port),
    Manager = hstreamdb:start_key_manager(Client, Stream),
    {ok, Chosen, _} = hstreamdb_auto_key_mgr:choose_shard(Manager, "k"),
    ?assertMatch(#{shardId := Chosen}, Id),
    ok = hstreamdb_client:delete_stream(Client, Stream),
    ok = hstreamdb_client:delete_stream(Client, Stream),
    ok = hstreamdb_client:stop(Client),
    %% Named clients are stopped by name, and end with the process that started them.
    {ok, _} = hstreamdb:start_client(named, maps:to_list(options(Server))),
    ok = hstreamdb:stop_client(named),
    ?assertError(badarg, hstreamdb_client:echo(#{name => named, options => #{url => ""}})),
    Self = self(),
    spawn_link(fun() -> Self ! {client, hstreamdb_client:start(reaped, options(Server))} end),
    receive
        {client, {ok, _}} -> ok
    end,
    hstreamdb_server:eventually(fun() -> error =:= hstreamdb_names:find({hstreamdb_client, reaped}) end),
    ?assertMatch({error, _}, hstreamdb_client:start(#{url => "#badurl#"})).

existing(Server) ->
    {Client, Stream} = stream(Server),
    ?assertMatch({error, {already_exists, _}}, hstreamdb_client:create_stream(Client, Stream, 1, ?DAY, 2)),
    ?assertEqual(ok, hstreamdb:create_stream(Client, Stream)),
    ?assertMatch({ok, #{backlog_duration_secs := ?DAY}}, hstreamdb:get_stream(Client, Stream)).

%% The calls of the module `hstreamdb' wait for a server for at least a minute.
outage(_Shared) ->
    Server = hstreamdb_server:start(),
    {Client, Stream} = stream(Server),
    hstreamdb_server:stop(Server),
    Request = #{stream_name => Stream, records => [#{header => #{flag => 1, key => "k"}, payload => <<"x">>}]},
    Append = fun() -> hstreamdb_client:append(Client, Request) end,
    Read = fun() -> hstreamdb_client:fold_key_read_gstream(Client, Stream, "k", #{}, fun(_, Acc) -> Acc end, []) end,
    [?assertMatch({Micros, {error, {unavailable, _}}} when Micros < 45000000, timer:tc(Call)) || Call <- [Append, Read]],
    ok = hstreamdb_client:stop(Client).

in_elixir(Server) ->
    {ok, elixir, Code} = compile:forms([{attribute, 1, module, elixir}]),
    {module, _} = code:load_binary(elixir, "", Code),
    ok = logger:add_handler(?MODULE, hstreamdb_test_log, #{config => self()}),
    Warns = fun(Connect) ->
        {ok, Client} = Connect(),
        ok = hstreamdb:close(Client),
        %% The calling process runs the log handler.
        receive
            #{msg := {string, "this client returns Erlang's values" ++ _}} -> true
        after 0 -> false
        end
    end,
    ?assertNot(Warns(fun() -> hstreamdb:start_client(options(Server)) end)),
    ?assert(Warns(fun() -> hstreamdb:connect(hstreamdb_server:url(Server)) end)),
    ok = logger:remove_handler(?MODULE),
    true = code:delete(elixir).

producers(Server) ->
    {Client, Stream} = stream(Server),
    {ok, old} = hstreamdb:start_producer(Client, old, [{stream, Stream}, {interval, 50}, {max_records, 10}, {pool_size, 4}]),
    {ok, #{}} = hstreamdb:append_sync(old, hstreamdb:to_record("k", raw, <<"x">>)),
    {ok, #{}} = hstreamdb:append_sync(old, hstreamdb:to_record("k", json, <<"{\"a\": 1}">>), ?HANG_MS),
    {error, _} = hstreamdb:append_sync(old, hstreamdb:to_record("k", json, <<"no json">>), ?HANG_MS),
    ok = hstreamdb:append(old, "k", raw, <<"y">>),
    ok = hstreamdb:append_async(old, "k", raw, <<"z">>),
    ok = hstreamdb:flush(old),
    hstreamdb_server:signal(Server, "STOP"),
    ?assertEqual({error, timeout}, hstreamdb:append_flush(old, hstreamdb:to_record("k", raw, <<"late">>), 50)),
    hstreamdb_server:signal(Server, "CONT"),
    ok = hstreamdb:stop_producer(old),
    %% The upstream client would leave a late reply, which its programs match with the macro.
    receive
        ?HSTREAMDB_PRODUCER_REPLY(_, _) -> error(late)
    after 0 -> ok
    end,
    ?assertEqual({hstreamdb_producer_reply, 1, 2}, ?HSTREAMDB_PRODUCER_REPLY(1, 2)),
    ?assertEqual({messages, []}, process_info(self(), messages)),
    ?assertEqual(5, length(read(Client, Stream))).

read(Client, Stream) ->
    Collect = fun
        (eos, Records) -> lists:reverse(Records);
        (Record, Records) -> [Record | Records]
    end,
    {ok, GStream} = hstreamdb_client:read_key_gstream(Client),
    {ok, Records} = hstreamdb_client:fold_key_read_gstream(GStream, Stream, "k", #{}, Collect, []),
    Records.

early_records(Server) ->
    {Client, Stream} = stream(Server),
    %% The cluster is unreachable when the producer starts.
    hstreamdb_server:signal(Server, "STOP"),
    Options = #{stream => Stream, client_options => options(Server), buffer_options => #{interval => 10}},
    ok = hstreamdb:start_producer(early, Options),
    [ok = hstreamdb:append(early, "k", raw, integer_to_binary(N)) || N <- lists:seq(1, 50)],
    hstreamdb_server:signal(Server, "CONT"),
    {ok, _} = hstreamdb:append_flush(early, hstreamdb:to_record("k", raw, <<"51">>)),
    ?assertEqual([integer_to_binary(N) || N <- lists:seq(1, 51)], [Payload || #{payload := Payload} <- read(Client, Stream)]),
    ok = hstreamdb:stop_producer(early),
    %% Records that never reached a server are reported too.
    Self = self(),
    Nowhere = #{url => ["http://", hstreamdb_server:silent()], grpc_timeout => 100},
    ok = hstreamdb:start_producer(lost, #{
        stream => Stream, client_options => Nowhere, buffer_options => #{callback => fun(Result) -> Self ! Result end}
    }),
    ok = hstreamdb:append(lost, "k", raw, <<"x">>),
    ok = hstreamdb:stop_producer(lost),
    receive
        {{flush, Stream, 1}, {error, terminating}} -> ok
    after ?HANG_MS -> error(not_told)
    end.

readers(Server) ->
    {Client, Stream} = stream(Server),
    {ok, _} = hstreamdb:append_many(Client, Stream, [{Key, Key} || Key <- ["a", "b", "a"]]),
    ok = hstreamdb:start_reader(reader, #{mgr_client_options => options(Server), stream => Stream, pool_size => 4}),
    ok = hstreamdb:wait_for_reader(reader),
    Limits = #{from => #{offset => {specialOffset, 0}}, until => #{offset => {specialOffset, 1}}},
    {ok, [#{payload := <<"a">>, header := #{key := <<"a">>}, recordId := Id}, _]} = hstreamdb:read_stream_key(reader, "a", Limits),
    {ok, [_]} = hstreamdb:read_stream_key(reader, "a", Limits#{readRecordCount => 1}),
    {ok, [_ | _]} = hstreamdb:read_stream_key(reader, "a", Limits#{from := #{offset => {recordOffset, Id}}}),
    Count = fun
        (eos, Sum) -> {done, Sum};
        (_, Sum) -> Sum + 1
    end,
    {ok, {done, 2}} = hstreamdb:read_stream_key(reader, "a", Limits, {Count, 0}),
    ok = hstreamdb:stop_reader(reader).

same_names(Server) ->
    {Client, Stream} = stream(Server),
    ok = hstreamdb:start_producer(mine, #{stream => Stream, client_options => options(Server), buffer_options => #{interval => 50}}),
    {ok, Producer} = hstreamdb:producer(Client, Stream),
    ok = hstreamdb:append_async(mine, hstreamdb:to_record("k", raw, <<"x">>)),
    {ok, Receipt} = hstreamdb:append_async(Producer, [hstreamdb:to_record("k", raw, <<"x">>)]),
    {ok, [_]} = hstreamdb:await(Receipt),
    %% The new API accepts the name too.
    {ok, _} = hstreamdb:append(mine, "k", <<"y">>),
    ok = hstreamdb:stop_producer(mine).
