%% A handler for `erl_signal_server' that forwards signals to a process.
-module(hstreamdb_signal_relay).

-behaviour(gen_event).

-export([init/1, handle_event/2, handle_call/2]).

init(Process) -> {ok, Process}.

handle_event(Signal, Process) ->
    Process ! Signal,
    {ok, Process}.

handle_call(_Request, Process) -> {ok, ok, Process}.
