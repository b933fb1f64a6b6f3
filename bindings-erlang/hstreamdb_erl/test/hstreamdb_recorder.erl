%% A test handler that reports everything to a process and obeys each record's payload once.
-module(hstreamdb_recorder).

-behaviour(hstreamdb_consumer).

-export([init/1, handle_records/2, handle_event/2, terminate/2]).

init(Test) ->
    Test ! {init, self()},
    {ok, #{test => Test}}.

handle_records(#{records := Records} = Batch, #{test := Test} = State) ->
    Payloads = [Payload || #{payload := Payload} <- Records],
    Test ! {handled, self(), Payloads},
    case [Payload || Payload <- Payloads, is_new(Payload, Test)] of
        [<<"crash">> | _] -> error(on_purpose);
        [<<"stop">> | _] -> {stop, normal, State};
        [<<"helper">> | _] -> help(State);
        [<<"call">> | _] -> call(Batch, State);
        _ -> {ok, State}
    end.

%% Runs a linked process and waits for it to exit.
help(State) ->
    Helper = spawn_link(fun() -> ok end),
    Monitor = monitor(process, Helper),
    receive
        {'DOWN', Monitor, process, Helper, _} -> {ok, State}
    end.

%% Calls the fun that the test sends.
call(Batch, #{test := Test} = State) ->
    Test ! {ask, self()},
    receive
        {call, Function} ->
            Function(Batch),
            {ok, State}
    end.

%% The result persists across restarts of the handler process.
is_new(Payload, Test) ->
    Key = {?MODULE, Test, Payload},
    Known = persistent_term:get(Key, false),
    persistent_term:put(Key, true),
    not Known.

handle_event(#{event := Name}, #{test := Test} = State) ->
    Test ! {event, self(), Name},
    {ok, State}.

terminate(Reason, #{test := Test}) -> Test ! {terminate, self(), Reason}.
