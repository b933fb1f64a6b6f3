%% Tests supervised processes while their client, stream or subscription is missing.
-module(hstreamdb_supervision_tests).

-include_lib("eunit/include/eunit.hrl").
-include("hstreamdb_deadlines.hrl").

-behaviour(supervisor).
-export([init/1]).

-define(assertReceive(Pattern),
    (fun() ->
        receive
            Pattern = Got__ -> Got__
        after ?HANG_MS -> error({missing, ??Pattern, process_info(self(), messages)})
        end
    end)()
).

%% The strictest supervisor: a second restart within five seconds ends it with all its children.
init(Specs) -> {ok, {#{strategy => one_for_one}, Specs}}.

supervision_test_() ->
    {foreach,
        fun() ->
            {ok, _} = application:ensure_all_started(hstreamdb_erl),
            ok = logger:update_handler_config(default, level, none),
            Server = hstreamdb_server:start(),
            {ok, Client} = hstreamdb:connect(hstreamdb_server:url(Server)),
            {Server, Client}
        end,
        fun({Server, _Client}) ->
            _ = logger:remove_handler(listening),
            hstreamdb_server:stop(Server),
            ok = logger:update_handler_config(default, level, all),
            application:stop(hstreamdb_erl)
        end,
        [
            fun(Given) -> {timeout, ?TEST_SECS, {spawn, {Name, fun() -> Test(Given) end}}} end
         || {Name, Test} <- [
                {"the tree of the README goes on when its client dies", fun readme/1},
                {"a missing stream and subscription are waited for", fun missing/1},
                {"a subscription that is deleted is waited for", fun deleted/1},
                {"a server that is missing at the start is waited for", fun no_server/1},
                {"producers and consumers survive an orderly restart of their client", fun stopped_client/1},
                {"when_refused => stop ends the process at a refusal", fun told_to_stop/1},
                {"a handler may close its client", fun close_in_handler/1},
                {"a handler may leave its subscription", fun leave_in_handler/1},
                {"log lines come after the application was started again", fun logs_again/1}
            ]
        ]}.

create(Client, Name) ->
    ok = hstreamdb:create_stream(Client, Name),
    subscription(Client, Name).

subscription(Client, Name) ->
    ok = hstreamdb:create_subscription(Client, Name, Name, #{redeliver_on_disconnect => true}).

connection(Server) -> hstreamdb_connection:child_spec(#{name => db, url => hstreamdb_server:url(Server)}).

producer(Name) -> hstreamdb_producer:child_spec(#{name => Name, client => db, stream => Name}).

consumer(Name) -> consumer(Name, #{}).

consumer(Name, More) ->
    hstreamdb_consumer:child_spec(
        maps:merge(#{client => db, subscription => Name, module => hstreamdb_recorder, argument => self()}, More)
    ).

%% Each child with its process.
processes(Supervisor) -> lists:sort([{Id, Process} || {Id, Process, _, _} <- supervisor:which_children(Supervisor)]).

append(Producer, Payload) -> element(1, hstreamdb:append(Producer, "k", Payload)).

%% Log lines come as messages.
listen() ->
    ok = logger:add_handler(listening, hstreamdb_test_log, #{config => self(), level => warning}).

logged(Level, Text) ->
    Event = ?assertReceive(#{level := Level, msg := _}),
    Line = unicode:characters_to_binary(logger_formatter:format(Event, #{template => [msg]})),
    binary:match(Line, Text) =/= nomatch orelse logged(Level, Text).

readme({Server, Client}) ->
    [create(Client, Name) || Name <- ["orders", "billing"]],
    {ok, Page} = file:read_file(filename:join([hstreamdb_documentation_tests:root(), "bindings-erlang", "README.md"])),
    {match, [Tree]} = re:run(Page, "^```erlang\\n(init\\(Url\\) ->.*?)^```", [multiline, dotall, {capture, [1], binary}]),
    Module = ["-module(shop).\n-export([init/1]).\n", Tree],
    Forms = [form(Text) || Text <- re:split(Module, "(?<=\\.)\n", [{return, list}]), string:trim(Text) =/= ""],
    {ok, shop, Code} = compile:forms(Forms),
    {module, shop} = code:load_binary(shop, "shop.erl", Code),
    Billing = [{attribute, 1, module, billing}, {attribute, 1, export, [{init, 1}, {handle_records, 2}]} | [
        form(Text)
     || Text <- [
            "init(_) -> {ok, []}.",
            "handle_records(#{records := Records}, State) -> readme_test ! {billed, Records}, {ok, State}."
        ]
    ]],
    {ok, billing, Handler} = compile:forms(Billing),
    {module, billing} = code:load_binary(billing, "billing.erl", Handler),
    true = register(readme_test, self()),
    {ok, Supervisor} = supervisor:start_link(shop, hstreamdb_server:url(Server)),
    ok = append(orders, <<"one">>),
    Before = processes(Supervisor),
    exit(hstreamdb_names:whereis_name(db), kill),
    ok = append(orders, <<"two">>),
    {ok, _} = hstreamdb:append_many(Client, "billing", [{"k", <<"a bill">>}]),
    ?assertReceive({billed, [#{payload := <<"a bill">>}]}),
    %% Only the client was started again.
    ?assertMatch([{{hstreamdb_connection, db}, _}], Before -- processes(Supervisor)),
    stop(Supervisor).

form(Text) ->
    {ok, Tokens, _} = erl_scan:string(Text),
    {ok, Form} = erl_parse:parse_form(Tokens),
    Form.

missing({Server, Client}) ->
    ok = listen(),
    create(Client, "there"),
    {ok, Supervisor} = supervisor:start_link(?MODULE, [
        connection(Server), producer("there"), consumer("there"), producer("later"), consumer("later")
    ]),
    Before = processes(Supervisor),
    ok = append("there", <<"one">>),
    ?assertReceive({handled, _, [<<"one">>]}),
    ?assert(logged(error, <<"\"later\"">>)),
    %% More attempts than a supervisor's restart limit would allow.
    hstreamdb_server:eventually(fun() -> tries("later") > 5 end),
    create(Client, "later"),
    ok = append("later", <<"two">>),
    ?assertReceive({handled, _, [<<"two">>]}),
    ?assertEqual(Before, processes(Supervisor)),
    stop(Supervisor).

%% Derives the number of open attempts from the back-off: 50, 100, 200, 400, 800, 1000 ms.
tries(Name) ->
    State = sys:get_state(hstreamdb_names:whereis_name(Name)),
    {PauseMs, _} = lists:last(tuple_to_list(State)),
    1 + ceil(math:log2(PauseMs / 50)).

deleted({Server, Client}) ->
    create(Client, "s"),
    {ok, Supervisor} = supervisor:start_link(?MODULE, [connection(Server), consumer("s")]),
    {ok, _} = hstreamdb:append_many(Client, "s", [{"k", "one"}]),
    {handled, Process, _} = ?assertReceive({handled, _, [<<"one">>]}),
    ok = listen(),
    ok = hstreamdb:delete_subscription(Client, "s", #{force => true}),
    ?assert(logged(error, <<"\"s\"">>)),
    subscription(Client, "s"),
    ?assertReceive({handled, Process, [<<"one">>]}),
    stop(Supervisor).

no_server({Server, Client}) ->
    create(Client, "s"),
    ok = hstreamdb:close(Client),
    hstreamdb_server:signal(Server, "KILL"),
    ok = listen(),
    {ok, Supervisor} = supervisor:start_link(?MODULE, [connection(Server), producer("s"), consumer("s")]),
    Before = processes(Supervisor),
    ?assert(logged(warning, <<"onnect">>)),
    Again = hstreamdb_server:restart(Server),
    ok = append("s", <<"one">>),
    ?assertReceive({handled, _, [<<"one">>]}),
    ?assertEqual(Before, processes(Supervisor)),
    stop(Supervisor),
    hstreamdb_server:signal(Again, "KILL").

stopped_client({Server, Client}) ->
    create(Client, "s"),
    {ok, Supervisor} = supervisor:start_link(?MODULE, [connection(Server), producer("s"), consumer("s")]),
    ok = append("s", <<"one">>),
    {handled, Process, _} = ?assertReceive({handled, _, [<<"one">>]}),
    Id = {hstreamdb_connection, db},
    Before = lists:keydelete(Id, 1, processes(Supervisor)),
    ok = supervisor:terminate_child(Supervisor, Id),
    hstreamdb_server:eventually(fun() -> undefined =:= hstreamdb_names:whereis("s") end),
    {ok, _} = supervisor:restart_child(Supervisor, Id),
    ok = append("s", <<"two">>),
    ?assertReceive({handled, Process, [<<"two">>]}),
    ?assertEqual(Before, lists:keydelete(Id, 1, processes(Supervisor))),
    stop(Supervisor).

told_to_stop({Server, _Client}) ->
    process_flag(trap_exit, true),
    {ok, Connection} = hstreamdb_connection:start_link(#{name => db, url => hstreamdb_server:url(Server)}),
    {ok, Producer} = hstreamdb_producer:start_link(#{name => p, client => db, stream => "none", when_refused => stop}),
    {ok, Consumer} = hstreamdb_consumer:start_link(#{
        client => db, subscription => "none", module => hstreamdb_recorder, argument => self(), when_refused => stop
    }),
    [?assertReceive({'EXIT', Process, {shutdown, #{kind := not_found}}}) || Process <- [Producer, Consumer]],
    stop(Connection).

%% A handler that waited for itself would outlast the test.
close_in_handler({Server, Client}) ->
    create(Client, "s"),
    {ok, Own} = hstreamdb:connect(hstreamdb_server:url(Server)),
    ok = asked(Client, Own, fun(_Batch) -> hstreamdb:close(Own, ?NEVER_MS) end, ok),
    ?assert(hstreamdb:is_closed(Own)).

leave_in_handler({_Server, Client}) ->
    create(Client, "s"),
    Leave = fun(#{consumer := Consumer}) -> hstreamdb:unsubscribe(Consumer, ?NEVER_MS) end,
    ok = asked(Client, Client, Leave, {ok, #{clean => false, unsent_acks => 0, unfinished_handlers => 1}}).

%% The stopped log process must not consume the next line.
logs_again({_Server, Client}) ->
    create(Client, "s"),
    Ids = [Id || N <- [1, 2, 3], {ok, [Id]} <- [hstreamdb:append_many(Client, "s", [{"k", integer_to_list(N)}])]],
    {ok, Reader} = hstreamdb:stream_reader(Client, "s", #{}),
    {ok, [#{payload := <<"1">>}]} = hstreamdb:read(Reader, ?HANG_MS),
    #{position := Position} = hstreamdb:reader_info(Reader),
    ok = hstreamdb:close_reader(Reader),
    ok = application:stop(hstreamdb_erl),
    ok = application:start(hstreamdb_erl),
    ok = listen(),
    {ok, _} = hstreamdb:trim_shards(Client, "s", [lists:last(Ids)]),
    {ok, Late} = hstreamdb:stream_reader(Client, "s", #{from => Position}),
    {ok, [#{payload := <<"3">>}]} = hstreamdb:read(Late, ?HANG_MS),
    ?assert(logged(warning, <<"records are missing">>)).

%% Has a handler call a fun. Its process then exits, and the batch is acknowledged.
asked(Client, Own, Call, Answer) ->
    process_flag(trap_exit, true),
    Self = self(),
    {ok, Process} = hstreamdb_consumer:start_link(#{
        client => Own, subscription => "s", module => hstreamdb_recorder, argument => self(), close_ms => ?NEVER_MS
    }),
    {ok, _} = hstreamdb:append_many(Client, "s", [{"k", "call"}]),
    ?assertReceive({ask, Process}),
    Process ! {call, fun(Batch) -> Self ! {answer, Call(Batch)} end},
    ?assertReceive({answer, Answer}),
    ?assertReceive({'EXIT', Process, normal}),
    {ok, _} = hstreamdb:append_many(Client, "s", [{"k", "next"}]),
    {ok, Consumer} = hstreamdb:subscribe(Client, "s", #{active => once}),
    {_, _, #{records := Records}} = ?assertReceive({hstreamdb_records, Consumer, _}),
    ?assertMatch([#{payload := <<"next">>}], Records),
    ok.

stop(Process) ->
    unlink(Process),
    Monitor = monitor(process, Process),
    exit(Process, shutdown),
    ?assertReceive({'DOWN', Monitor, process, Process, shutdown}).
