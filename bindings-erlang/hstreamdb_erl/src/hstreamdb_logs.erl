%% @private Forwards the core's log lines to `logger', in the domain `[hstreamdb]' with the core's module as `target'.
-module(hstreamdb_logs).

-export([show_domain/0, start_link/0, loop/0]).

%% @doc Makes OTP's default handler print the domain `[hstreamdb]'. Its initial filters pass only OTP's own domains and
%% events without a domain. A filter that stops the domain still applies.
-spec show_domain() -> ok.
show_domain() ->
    case logger:get_handler_config(default) of
        {ok, #{filter_default := stop, filters := Filters}} ->
            _ =
                lists:keymember(no_domain, 1, Filters) andalso not lists:keymember(?MODULE, 1, Filters) andalso
                    logger:add_handler_filter(default, ?MODULE, {fun logger_filters:domain/2, {log, sub, [hstreamdb]}}),
            ok;
        _ ->
            ok
    end.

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
