%% @private Forwards the core's log lines to `logger', in the domain `[hstreamdb]' with the core's module as `target'.
-module(hstreamdb_logs).

-export([start_link/0, loop/0]).

-spec start_link() -> {ok, pid()}.
start_link() -> {ok, proc_lib:spawn_link(?MODULE, loop, [])}.

-spec loop() -> no_return().
loop() ->
    case hstreamdb_nif:next_log() of
        Reference when is_reference(Reference) ->
            wait(Reference);
        {error, _} ->
            %% Another instance of this library already receives the log lines.
            wait(none)
    end.

wait(Reference) ->
    receive
        {hstreamdb, Reference, {ok, {Level, Target, Message}}} ->
            logger:log(level(Level), "~ts", [Message], #{domain => [hstreamdb], target => Target}),
            ?MODULE:loop();
        {hstreamdb, Reference, closed} ->
            wait(none);
        _ ->
            wait(Reference)
    end.

level(warn) -> warning;
level(trace) -> debug;
level(Level) -> Level.
