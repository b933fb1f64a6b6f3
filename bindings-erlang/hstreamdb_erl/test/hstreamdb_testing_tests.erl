%% Tests the servers that `hstreamdb_testing' starts.
-module(hstreamdb_testing_tests).

-include_lib("eunit/include/eunit.hrl").
-include("hstreamdb_deadlines.hrl").

server_keeps_port_and_data_across_kill_pause_and_restart_test_() ->
    {timeout, ?TEST_SECS, fun() ->
        {ok, _} = application:ensure_all_started(hstreamdb_erl),
        {ok, Server} = start_elsewhere(#{args => ["--max-record-size", "4096", "--postgres-port", "0"]}),
        Url = hstreamdb_testing:url(Server),
        <<"postgresql://", _/binary>> = PostgresUrl = hstreamdb_testing:postgres_url(Server),
        Pid = hstreamdb_testing:os_pid(Server),
        Folder = hstreamdb_testing:data_dir(Server),
        {ok, Client} = hstreamdb:connect(Url),
        ok = hstreamdb:create_stream(Client, <<"kept">>),
        ok = hstreamdb_testing:kill(Server),
        {error, Text} = hstreamdb_testing:pause(Server),
        ?assertNotEqual(nomatch, binary:match(Text, <<"restart it first">>)),
        ok = hstreamdb_testing:restart(Server),
        ?assertEqual(Url, hstreamdb_testing:url(Server)),
        ?assertEqual(PostgresUrl, hstreamdb_testing:postgres_url(Server)),
        ?assertNotEqual(Pid, hstreamdb_testing:os_pid(Server)),
        ok = hstreamdb_testing:pause(Server),
        ?assertMatch({error, _}, hstreamdb:connect(Url, #{connect_timeout_ms => 200})),
        ok = hstreamdb_testing:resume(Server),
        ?assertMatch({ok, #{name := <<"kept">>}}, hstreamdb:get_stream(Client, <<"kept">>)),
        ok = hstreamdb:close(Client),
        ?assertNotEqual(nomatch, binary:match(hstreamdb_testing:log(Server), <<"Cluster is ready!">>)),
        ok = hstreamdb_testing:stop(Server),
        ?assertNot(filelib:is_dir(Folder))
    end}.

%% Common Test runs init_per_suite in a process that ends before the tests begin.
start_elsewhere(Options) ->
    {_, Monitor} = spawn_monitor(fun() -> exit(hstreamdb_testing:start(Options)) end),
    receive
        {'DOWN', Monitor, process, _, Started} -> Started
    end.

start_failure_reports_its_cause_test() ->
    {error, Refused} = hstreamdb_testing:start(#{args => ["--bogus"]}),
    ?assertNotEqual(nomatch, binary:match(Refused, <<"unexpected argument '--bogus'">>)),
    {error, Missing} = hstreamdb_testing:start(#{binary => "/nowhere"}),
    ?assertNotEqual(nomatch, binary:match(Missing, <<"HSTREAM_SERVER_BINARY">>)).

the_suite_of_the_documentation_runs_test_() ->
    {timeout, ?TEST_SECS, fun() ->
        {ok, Page} = file:read_file(filename:join(hstreamdb_documentation_tests:root(), "docs/reference/clients/testing.md")),
        {match, [Source]} = re:run(Page, "^```erlang\n(.*?)^```", [multiline, dotall, {capture, [1], binary}]),
        File = filename:join(string:trim(os:cmd("mktemp -d")), "orders_SUITE.erl"),
        ok = file:write_file(File, Source),
        {ok, Suite, Code} = compile:file(File, [binary, return_errors]),
        ok = file:del_dir_r(filename:dirname(File)),
        {module, Suite} = code:load_binary(Suite, File, Code),
        Config = Suite:init_per_suite([]),
        [ok = Suite:Test(Config) || Test <- Suite:all()],
        ok = Suite:end_per_suite(Config)
    end}.
