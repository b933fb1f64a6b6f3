%% Fault tests with real servers: kill, pause, network partition and full disk.
-module(hstreamdb_faults_tests).

-include_lib("eunit/include/eunit.hrl").
-include("hstreamdb_deadlines.hrl").

faults_test_() ->
    [
        with_server("a supervision tree outlasts a killed server", "", fun killed_server/1),
        with_server("a supervision tree outlasts a cut network", "", fun cut_network/1),
        with_server("a supervision tree outlasts a paused server", "", fun paused_server/1),
        %% Blocks of 512 bytes; writing beyond fails.
        with_server("a full disk loses no acknowledged record", "trap '' XFSZ; ulimit -f 8192; ", fun full_disk/1)
    ].

random_commands_test_() ->
    [
        with_server("random commands with faults, seed " ++ integer_to_list(Seed), "", fun(Server) ->
            hstreamdb_server:stop(hstreamdb_commands_tests:run_with_faults(Server, Seed))
        end)
     || Seed <- hstreamdb_test_runner:seeds(1, 5, 30)
    ].

%% A test with its own process and server. `Before' is a shell command that runs before the server.
with_server(Title, Before, Test) ->
    Start = fun() ->
        {ok, _} = application:ensure_all_started(hstreamdb_erl),
        hstreamdb_server:start(Before)
    end,
    Stop = fun(Server) ->
        hstreamdb_server:stop(Server),
        application:stop(hstreamdb_erl)
    end,
    {setup, Start, Stop, fun(Server) -> {timeout, ?TEST_SECS, {Title, fun() -> Test(Server) end}} end}.

%% Starts a typical supervision tree.
tree(Server) ->
    Url = hstreamdb_server:url(Server),
    tree(Url, Url, #{}).

tree(Url, Way, Options) ->
    Name = hstreamdb_server:unique("faults"),
    {ok, Client} = hstreamdb:connect(Url),
    ok = hstreamdb:create_stream(Client, Name, #{shard_count => 2}),
    ok = hstreamdb:create_subscription(Client, Name, Name, #{redeliver_on_disconnect => true}),
    ok = hstreamdb:close(Client),
    {ok, Supervisor} = hstreamdb_test_sup:start_link([
        hstreamdb_connection:child_spec(#{name => db, url => Way, options => Options}),
        hstreamdb_producer:child_spec(#{name => producer, client => db, stream => Name}),
        hstreamdb_consumer:child_spec(#{client => db, subscription => Name, module => hstreamdb_recorder, argument => self()})
    ]),
    hstreamdb_server:eventually(fun() -> is_pid(hstreamdb_names:whereis(producer)) end),
    {Supervisor, Name}.

stop(Supervisor) ->
    unlink(Supervisor),
    Monitor = monitor(process, Supervisor),
    exit(Supervisor, shutdown),
    receive
        {'DOWN', Monitor, process, Supervisor, _} -> ok
    end.

%% Appends during a fault, and checks that every record is stored once and handled at least once.
through(Name, Fault) ->
    Payloads = [integer_to_binary(N) || N <- lists:seq(1, 300)],
    {Before, After} = lists:split(100, Payloads),
    Append = fun(Payload) ->
        {ok, Receipt} = hstreamdb:append_async(producer, [{Payload, Payload}]),
        Receipt
    end,
    Receipts = lists:map(Append, Before),
    Others = Fault(fun() -> lists:map(Append, After) end),
    [{ok, [_]} = hstreamdb:await(Receipt, ?HANG_MS) || Receipt <- Receipts ++ Others],
    handled(Payloads),
    {ok, Reader} = hstreamdb:stream_reader(db, Name, #{until => latest}),
    ?assertEqual(lists:sort(Payloads), lists:sort([Payload || #{payload := Payload} <- read_all(Reader)])),
    ok.

handled([]) ->
    ok;
handled(Missing) ->
    receive
        {handled, _, Payloads} -> handled(Missing -- Payloads)
    after ?HANG_MS -> error({missing, Missing})
    end.

killed_server(Server) ->
    {Supervisor, Name} = tree(Server),
    Self = self(),
    ok = through(Name, fun(Append) ->
        hstreamdb_server:signal(Server, "KILL"),
        Others = Append(),
        Self ! {again, hstreamdb_server:restart(Server)},
        Others
    end),
    stop(Supervisor),
    receive
        {again, Again} -> hstreamdb_server:stop(Again)
    end.

cut_network(Server) ->
    Url = hstreamdb_server:url(Server),
    [_, Port] = string:split(Url, ":", trailing),
    Link = hstreamdb_link:start(binary_to_integer(Port)),
    Way = ["127.0.0.1:", integer_to_list(hstreamdb_link:port(Link))],
    {Supervisor, Name} = tree(Url, ["hstream://", Way], #{host_mapping => #{["127.0.0.1:", Port] => Way}}),
    ok = through(Name, fun(Append) ->
        ok = hstreamdb_link:cut(Link),
        Others = Append(),
        ?assertMatch({error, _}, hstreamdb:echo(db, "x", #{total_timeout_ms => 300})),
        ok = hstreamdb_link:heal(Link),
        Others
    end),
    stop(Supervisor),
    hstreamdb_link:stop(Link).

paused_server(Server) ->
    {Supervisor, Name} = tree(Server),
    ok = through(Name, fun(Append) ->
        hstreamdb_server:signal(Server, "STOP"),
        Others = Append(),
        ?assertMatch({error, #{kind := timeout}}, hstreamdb:await(hd(Others), 50)),
        hstreamdb_server:signal(Server, "CONT"),
        Others
    end),
    stop(Supervisor).

%% Appends that do not fit are rejected, and acknowledged records are stored.
full_disk(Server) ->
    Url = hstreamdb_server:url(Server),
    {ok, Client} = hstreamdb:connect(Url),
    ok = hstreamdb:create_stream(Client, "full"),
    {ok, Producer} = hstreamdb:producer(Client, "full", #{retry_max_attempts => 1, request_timeout_ms => ?NEVER_MS}),
    Stored = fill(Producer, 0),
    ?assert(Stored > 0),
    {ok, Reader} = hstreamdb:stream_reader(Client, "full", #{max_batches => Stored}),
    ?assertEqual(Stored, length(read_all(Reader))),
    ok = hstreamdb:close(Client).

fill(_Producer, 100) ->
    error(never_full);
fill(Producer, Stored) ->
    case hstreamdb:append(Producer, "k", binary:copy(<<"x">>, 500000)) of
        {ok, _} -> fill(Producer, Stored + 1);
        {error, #{kind := outcome_unknown, may_have_been_applied := true, message := Message}} ->
            ?assertNotEqual(nomatch, binary:match(Message, <<"writing the log failed">>)),
            Stored
    end.

read_all(Reader) ->
    case hstreamdb:read(Reader, ?HANG_MS) of
        {ok, Records} -> Records ++ read_all(Reader);
        eof -> []
    end.
