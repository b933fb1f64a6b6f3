%% Tests whole programs in their own VM, which has OTP's default logger and receives SIGTERM.
-module(hstreamdb_program_tests).

-behaviour(application).
-behaviour(supervisor).

-include_lib("eunit/include/eunit.hrl").
-include("hstreamdb_deadlines.hrl").

-import(hstreamdb_queue, [new/2, append/2, finish/1]).

-export([main/1, start/2, stop/1, init/1]).

program_test_() ->
    hstreamdb_queue:suite([
        {"a record handler's exception is printed with its stack trace", fun(Url) ->
            printed(Url, raise, "failed on record .* error: bad key: price.* in call from hstreamdb_program_tests:fail/1")
        end},
        {"a batch handler's exception is printed with its stack trace", fun(Url) ->
            printed(Url, crash, "failed on the batch .* error: bad key: price.* in call from hstreamdb_program_tests:fail/1")
        end},
        {"a returned error is printed", fun(Url) -> printed(Url, return, "failed on record .*no price") end},
        {"SIGTERM waits for the handler of a supervised consumer", fun(Url) -> terminated(Url, supervised) end},
        {"SIGTERM waits for the handler after stop_on_signal", fun(Url) -> terminated(Url, process) end},
        {"SIGTERM waits for the owner of a consumer after stop_on_signal", fun(Url) -> terminated(Url, messages) end}
    ]).

printed(Url, Kind, Pattern) ->
    Queue = new(Url, #{}),
    append(Queue, [<<"1">>]),
    Port = launch(Kind, Url, Queue),
    await_output(Port, Pattern, <<>>),
    ?assertEqual(0, terminate(Port)),
    finish(Queue).

terminated(Url, Kind) ->
    #{client := Client, name := Name} = Queue = new(Url, #{}),
    append(Queue, [<<"1">>, <<"2">>]),
    Port = launch(Kind, Url, Queue),
    await_output(Port, "working", <<>>),
    ?assertEqual(0, terminate(Port)),
    {ok, Consumer} = hstreamdb:subscribe(Client, Name, #{active => once}),
    receive
        {hstreamdb_records, Consumer, #{records := Records}} -> ?assertMatch([#{payload := <<"2">>, delivery_count := 1}], Records)
    after ?HANG_MS -> error(no_batch)
    end,
    finish(Queue).

launch(Kind, Url, #{name := Name}) ->
    Paths = [filename:dirname(code:which(Module)) || Module <- [hstreamdb, ?MODULE]],
    Arguments = ["-noshell", "-pa" | Paths] ++ ["-run", atom_to_list(?MODULE), "main", atom_to_list(Kind), Url, Name],
    open_port({spawn_executable, os:find_executable("erl")}, [{args, Arguments}, binary, stderr_to_stdout, exit_status]).

await_output(Port, Pattern, Output) ->
    re:run(Output, Pattern, [dotall]) =/= nomatch orelse
        receive
            {Port, {data, More}} -> await_output(Port, Pattern, <<Output/binary, More/binary>>)
        after ?HANG_MS -> error({not_printed, Pattern, Output, terminate(Port)})
        end.

terminate(Port) ->
    {os_pid, Pid} = erlang:port_info(Port, os_pid),
    _ = os:cmd("kill -TERM " ++ integer_to_list(Pid)),
    receive
        {Port, {exit_status, Status}} -> Status
    after ?HANG_MS -> error(still_running)
    end.

%% The program.
main([Kind, Url, Name]) ->
    spawn(fun() ->
        process_flag(trap_exit, true),
        {ok, Client} = hstreamdb:connect(Url),
        run(list_to_atom(Kind), #{client => Client, name => Name}),
        timer:sleep(infinity)
    end).

run(raise, Queue) ->
    hstreamdb_queue:start(Queue, #{}, fun fail/1);
run(crash, Queue) ->
    hstreamdb_queue:start(Queue, #{module => hstreamdb_work_tests}, fun fail/1);
run(return, Queue) ->
    {ok, _} = application:ensure_all_started(hstreamdb_erl),
    hstreamdb_queue:start(Queue, #{}, fun(_Record) -> {error, "no price"} end);
run(supervised, Queue) ->
    ok = application:load({application, program, [{applications, [hstreamdb_erl]}, {mod, {?MODULE, Queue}}]}),
    {ok, _} = application:ensure_all_started(program);
run(process, Queue) ->
    hstreamdb:stop_on_signal(hstreamdb_queue:start(Queue, #{close_ms => ?NEVER_MS}, fun work/1), ?NEVER_MS);
run(messages, #{client := Client, name := Name}) ->
    {ok, Consumer} = hstreamdb:subscribe(Client, Name, #{active => {records, 1}}),
    ok = hstreamdb:stop_on_signal(Consumer, ?NEVER_MS),
    own(Consumer).

own(Consumer) ->
    receive
        {hstreamdb_records, Consumer, Batch} ->
            ok = work(Batch),
            ok = hstreamdb:ack_batch(Batch),
            own(Consumer);
        {hstreamdb_closed, Consumer, normal} ->
            hstreamdb:unsubscribe(Consumer)
    end.

fail(Input) -> {ok, maps:get(price, Input)}.

%% Works until the shutdown has begun, and somewhat longer.
work(_Input) ->
    ok = gen_event:add_handler(erl_signal_server, hstreamdb_signal_relay, self()),
    io:format("working~n"),
    receive
        sigterm -> timer:sleep(500)
    end.

start(_Type, Queue) -> supervisor:start_link(?MODULE, Queue).

stop(_State) -> ok.

init(#{client := Client, name := Name}) ->
    Options = #{client => Client, subscription => Name, module => hstreamdb_queue, argument => fun work/1, close_ms => ?NEVER_MS},
    {ok, {#{}, [hstreamdb_consumer:child_spec(Options)]}}.
