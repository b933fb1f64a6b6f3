%% Fault tests with real servers: kill, pause, network partition and full disk.
-module(hstreamdb_faults_SUITE).

-include_lib("stdlib/include/assert.hrl").

-export([all/0, suite/0, init_per_testcase/2, end_per_testcase/2]).
-export([killed_server/1, cut_network/1, paused_server/1, full_disk/1, random_commands/1]).

-define(WAIT_MS, 30000).

all() -> [killed_server, cut_network, paused_server, full_disk, random_commands].

suite() -> [{timetrap, {seconds, 120}}].

init_per_testcase(full_disk, Config) ->
    {ok, _} = application:ensure_all_started(hstreamdb_erl),
    %% Blocks of 512 bytes; writing beyond fails.
    [{server, hstreamdb_server:start("trap '' XFSZ; ulimit -f 8192; ")} | Config];
init_per_testcase(_Case, Config) ->
    {ok, _} = application:ensure_all_started(hstreamdb_erl),
    [{server, hstreamdb_server:start()} | Config].

end_per_testcase(_Case, Config) ->
    hstreamdb_server:stop(server(Config)),
    application:stop(hstreamdb_erl).

server(Config) -> proplists:get_value(server, Config).

%% Starts a typical supervision tree that reaches the server through a proxy.
tree(Config) ->
    Url = hstreamdb_server:url(server(Config)),
    tree(Url, Url, #{}).

tree(Url, Way, Options) ->
    Name = hstreamdb_server:unique("faults"),
    {ok, Client} = hstreamdb:connect(Url),
    ok = hstreamdb:create_stream(Client, Name, #{shard_count => 2}),
    ok = hstreamdb:create_subscription(Client, Name, Name, #{offset => earliest, redeliver_on_disconnect => true}),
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
    [{ok, [_]} = hstreamdb:await(Receipt, ?WAIT_MS) || Receipt <- Receipts ++ Others],
    handled(Payloads),
    {ok, Reader} = hstreamdb:stream_reader(db, Name, #{until => latest}),
    ?assertEqual(lists:sort(Payloads), lists:sort([Payload || #{payload := Payload} <- read_all(Reader)])),
    ok.

handled([]) ->
    ok;
handled(Missing) ->
    receive
        {handled, _, Payloads} -> handled(Missing -- Payloads)
    after ?WAIT_MS -> error({missing, Missing})
    end.

killed_server(Config) ->
    Server = server(Config),
    {Supervisor, Name} = tree(Config),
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

cut_network(Config) ->
    Url = hstreamdb_server:url(server(Config)),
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

paused_server(Config) ->
    {Supervisor, Name} = tree(Config),
    ok = through(Name, fun(Append) ->
        hstreamdb_server:signal(server(Config), "STOP"),
        Others = Append(),
        ?assertMatch({error, #{kind := timeout}}, hstreamdb:await(hd(Others), 50)),
        hstreamdb_server:signal(server(Config), "CONT"),
        Others
    end),
    stop(Supervisor).

%% Appends that do not fit are rejected, and acknowledged records are stored.
full_disk(Config) ->
    Url = hstreamdb_server:url(server(Config)),
    {ok, Client} = hstreamdb:connect(Url),
    ok = hstreamdb:create_stream(Client, "full"),
    {ok, Producer} = hstreamdb:producer(Client, "full", #{delivery_timeout_ms => 2000}),
    Stored = fill(Producer, 0),
    ct:pal("~b records fit", [Stored]),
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
    case hstreamdb:read(Reader, ?WAIT_MS) of
        {ok, Records} -> Records ++ read_all(Reader);
        eof -> []
    end.

random_commands(Config) ->
    Seeds = hstreamdb_commands_tests:seeds(1, 5, 30),
    Run = fun(Seed, Server) ->
        ct:pal("HSTREAM_TEST_SEED=~b", [Seed]),
        hstreamdb_commands_tests:run_with_faults(Server, Seed)
    end,
    hstreamdb_server:stop(lists:foldl(Run, server(Config), Seeds)).
