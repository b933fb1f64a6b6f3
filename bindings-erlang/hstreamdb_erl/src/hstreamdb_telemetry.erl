%% @private Emits the `telemetry' events around appends and handler calls.
%%
%% Call it only if the module `telemetry' is loaded. Attaching a handler loads it, so no handler misses an event.
-module(hstreamdb_telemetry).

-export([send/4, process/4]).

%% Calls `Send' between the events `[hstreamdb, send, start]' and `stop' or `exception'. It returns its result, and the
%% record as it was sent if there is only one.
-spec send(binary(), [hstreamdb:record()], boolean(), fun(() -> {Result, [hstreamdb:record()]})) -> Result.
send(Stream, Records, Tracing, Send) ->
    Current = maps:from_list([{traceparent, Parent} || Tracing, [_] <- [Records], Parent <- hstreamdb_trace_context:current_parent()]),
    span(send, Current#{stream => Stream}, Records, Send).

%% Like {@link send/4}, for the events `[hstreamdb, process, _]'.
-spec process(hstreamdb:consumer(), binary(), [hstreamdb:received()], fun(() -> Result)) -> Result.
process({Consumer, _}, Subscription, Records, Call) ->
    Source =
        case hstreamdb_nif:consumer_stream(Consumer) of
            nil -> #{subscription => Subscription};
            Stream -> #{subscription => Subscription, stream => Stream}
        end,
    span(process, Source, Records, fun() -> {Call(), []} end).

span(Operation, Source, Records, Function) ->
    Metadata = maps:merge(Source#{count => length(Records)}, trace(Records)),
    Run = fun() ->
        {Result, Sent} = Function(),
        {Result, maps:merge(maps:merge(Metadata, trace(Sent)), outcome(Result))}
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
