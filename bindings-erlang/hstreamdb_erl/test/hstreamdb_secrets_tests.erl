%% Tests that passwords, tokens and keys appear in nothing that OTP prints.
-module(hstreamdb_secrets_tests).

-include_lib("eunit/include/eunit.hrl").
-include("hstreamdb_deadlines.hrl").

-export([init/1, handle_records/2]).

-define(SECRET, "hunter2").

secrets_test_() ->
    {setup,
        fun() ->
            {ok, _} = application:ensure_all_started(hstreamdb_erl),
            ok = logger:update_handler_config(default, level, none),
            ok = logger:set_primary_config(level, all),
            hstreamdb_server:start()
        end,
        fun(Server) ->
            hstreamdb_server:stop(Server),
            ok = logger:set_primary_config(level, notice),
            ok = logger:update_handler_config(default, level, all),
            application:stop(hstreamdb_erl)
        end,
        fun(Server) ->
            [
                {timeout, ?TEST_SECS, {spawn, {Name, fun() -> quiet(fun() -> Test(Server) end) end}}}
             || {Name, Test} <- [
                    {"failures in a supervision tree log no secret", fun tree/1},
                    {"a crashing handler logs no secret", fun handler/1},
                    {"processes of the upstream API log no secret", fun published/1},
                    {"invalid options log no secret", fun wrong_options/1},
                    {"failing token providers log no secret", fun token_functions/1}
                ]
            ]
        end}.

%% A handler with a secret argument and state, and no clause that matches a batch.
init(Secret) -> {ok, Secret}.

handle_records(none, State) -> {ok, State}.

%% Runs a test and searches its whole log for secrets.
quiet(Test) ->
    _ = logger:remove_handler(listening),
    _ = put(waited_for, []),
    ok = logger:add_handler(listening, hstreamdb_test_log, #{config => self()}),
    Shown = Test(),
    logger:notice("the end"),
    Events = events(),
    ok = logger:remove_handler(listening),
    Text = [[printed(Event), logger_formatter:format(Event, #{})] || Event <- get(waited_for) ++ Events],
    lists:foreach(fun(Each) -> ?assertEqual(nomatch, string:find(Each, ?SECRET)) end, [printed(Shown) | Text]).

events() ->
    receive
        #{msg := {string, "the end"}} -> [];
        #{msg := _} = Event -> [Event | events()]
    after ?HANG_MS -> error(no_end)
    end.

printed(Term) -> unicode:characters_to_list(io_lib:format("~tp", [Term])).

%% Events that a test has already received are searched too.
seen(Event) ->
    _ = put(waited_for, [Event | get(waited_for)]),
    Event.

%% Waits for a report of a supervisor.
reported(Kind) ->
    receive
        #{msg := {report, #{label := {supervisor, Kind}}}} = Event -> seen(Event)
    after ?HANG_MS -> error({no_report, Kind})
    end.

options() -> #{username => "me", password => ?SECRET}.

tree(Server) ->
    process_flag(trap_exit, true),
    {ok, Client} = hstreamdb:connect(hstreamdb_server:url(Server)),
    ok = hstreamdb:create_stream(Client, "s"),
    Connection = #{name => db, url => hstreamdb_server:url(Server), options => options()},
    Spec = hstreamdb_connection:child_spec(Connection),
    {ok, Supervisor} = hstreamdb_test_sup:start_link([
        Spec, hstreamdb_producer:child_spec(#{name => p, client => db, stream => "s", options => #{compression => gzip}})
    ]),
    %% The name is taken.
    {error, _} = hstreamdb_test_sup:start_link([Spec]),
    reported(start_error),
    Again = fun(Name, Reason) ->
        hstreamdb_server:eventually(fun() -> is_pid(hstreamdb_names:whereis(Name)) end),
        Process = hstreamdb_names:whereis_name(Name),
        Status = sys:get_status(Process),
        exit(Process, Reason),
        reported(child_terminated),
        Status
    end,
    Statuses = [Again(Name, Reason) || Name <- [db, p], Reason <- [kill, on_purpose]],
    exit(Supervisor, shutdown),
    ok = hstreamdb:close(Client),
    {Spec, Statuses}.

handler(Server) ->
    process_flag(trap_exit, true),
    {ok, Client} = hstreamdb:connect(hstreamdb_server:url(Server)),
    ok = hstreamdb:create_stream(Client, "h"),
    ok = hstreamdb:create_subscription(Client, "h", "h"),
    Spec = hstreamdb_consumer:child_spec(#{client => Client, subscription => "h", module => ?MODULE, argument => ?SECRET, on_crash => exit}),
    {ok, Supervisor} = hstreamdb_test_sup:start_link([Spec]),
    [{_, Process, _, _}] = supervisor:which_children(Supervisor),
    Status = sys:get_status(Process),
    {ok, _} = hstreamdb:append_many(Client, "h", [{"k", "of " ?SECRET}]),
    reported(child_terminated),
    exit(Supervisor, shutdown),
    ok = hstreamdb:close(Client),
    {Spec, Status}.

published(Server) ->
    Options = (options())#{
        url => hstreamdb_server:url(Server),
        metadata => #{"authorization" => ?SECRET},
        rpc_options => #{gun_opts => #{tls_opts => [{password, ?SECRET}]}}
    },
    {ok, Client} = hstreamdb:start_client(Options),
    %% The accessor returns the original options.
    ?assertEqual(Options, hstreamdb_client:options(Client)),
    ?assertEqual(#{"authorization" => ?SECRET}, hstreamdb_client:metadata(Client)),
    #{options := #{url := _, username := "me"}} = Client,
    {ok, Second} = hstreamdb_client:start(maps:get(options, Client)),
    ok = hstreamdb_client:echo(Second),
    NoUrl = {error, {no_url, _}} = hstreamdb:start_client(maps:remove(url, Options)),
    ok = hstreamdb_client:create_stream(Client, "p", 1, 3600, 1),
    ok = hstreamdb:start_producer(published, #{stream => "p", client_options => Options}),
    {ok, _} = hstreamdb:append_flush(published, hstreamdb:to_record("k", raw, <<"x">>)),
    ok = hstreamdb:start_reader(reader, #{stream => "p", mgr_client_options => Options}),
    ok = hstreamdb:wait_for_reader(reader),
    Processes = [hstreamdb_names:whereis_name(Name) || Name <- [published, {reader, reader}]],
    Statuses = lists:map(fun sys:get_status/1, Processes),
    lists:foreach(
        fun(Process) ->
            exit(Process, on_purpose),
            reported(child_terminated)
        end,
        Processes
    ),
    {error, {missing_option, client_options}} = hstreamdb:start_producer(none, #{stream => "p", client_options => options()}),
    ok = hstreamdb:stop_producer(published),
    ok = hstreamdb:stop_reader(reader),
    [ok = hstreamdb:stop_client(Each) || Each <- [Client, Second]],
    {Client, NoUrl, Statuses}.

%% Invalid options do not crash the process; it logs the problem.
wrong_options(Server) ->
    process_flag(trap_exit, true),
    Url = hstreamdb_server:url(Server),
    [
        begin
            {ok, Process} = hstreamdb_connection:start_link(#{name => wrong, url => Url, options => Options}),
            Line = wrong_line(),
            ?assertNotEqual(nomatch, string:find(Line, Named)),
            receive
                {'EXIT', Process, {shutdown, _} = Reason} -> Reason
            end
        end
     || {Options, Named} <- [
            {#{password => {?SECRET}}, "password"},
            {[{password, ?SECRET}, tls], "badmap"},
            {#{token_provider => ?SECRET}, "token_provider"},
            {#{pasword => ?SECRET}, "pasword"}
        ]
    ].

wrong_line() ->
    receive
        #{level := error, msg := {_, _}, meta := #{name := wrong}} = Event ->
            unicode:characters_to_list(logger_formatter:format(seen(Event), #{}))
    after ?HANG_MS -> error(not_logged)
    end.

token_functions(Server) ->
    Url = hstreamdb_server:url(Server),
    [
        {error, #{kind := _}} = hstreamdb:connect(Url, #{token_provider => Provider})
     || Provider <- [
            fun() -> {?SECRET, "3600"} end,
            fun() -> <<?SECRET, 255>> end,
            fun() -> error({badmatch, {ok, ?SECRET}}) end
        ]
    ].
