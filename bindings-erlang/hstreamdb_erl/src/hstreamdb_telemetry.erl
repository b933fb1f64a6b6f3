%% @private Emits the `telemetry' events around appends and handler calls.
-module(hstreamdb_telemetry).

-export([span/4]).

%% Calls `Function' between the events `[hstreamdb, Operation, start]' and `stop' or `exception'.
%%
%% Call it only if the module `telemetry' is loaded. Attaching a handler loads it, so no handler misses an event.
-spec span(send | process, map(), [hstreamdb:record()], fun(() -> Result)) -> Result.
span(Operation, Source, Records, Function) ->
    Metadata = maps:merge(Source#{count => length(Records)}, trace(Records)),
    Run = fun() ->
        Result = Function(),
        {Result, maps:merge(Metadata, outcome(Result))}
    end,
    hstreamdb_optional:call(telemetry, span, [[hstreamdb, Operation], Metadata, Run]).

trace([Record]) ->
    case hstreamdb_trace_context:traceparent(Record) of
        undefined -> #{};
        Parent -> #{traceparent => Parent}
    end;
trace(_Records) ->
    #{}.

%% Omits the handler's state.
outcome({error, Error}) -> #{result => error, error => Error};
outcome({Tag, Error, _State}) when Tag =:= error; Tag =:= invalid -> #{result => Tag, error => Error};
outcome(Result) -> #{result => element(1, Result)}.
