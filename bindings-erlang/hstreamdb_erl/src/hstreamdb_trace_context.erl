%% @private Propagates the W3C trace context through the attributes of records.
%%
%% If OpenTelemetry is loaded, it holds the current context. Otherwise the process dictionary holds the context of the
%% record that is being handled, so that a trace passes through a service that creates no spans.
-module(hstreamdb_trace_context).

-export([inject/1, with_parent/2, traceparent/1, current_parent/0]).

-define(CURRENT, '$hstreamdb_trace_context').
-define(PARENT, <<"traceparent">>).
-define(STATE, <<"tracestate">>).
%% The global propagator might use another format, or add baggage.
-define(PROPAGATOR, otel_propagator_trace_context).
%% OpenTelemetry sets these in the logger metadata, and does not remove them when it detaches a context.
-define(LOGGED, [otel_trace_id, otel_span_id, otel_trace_flags]).

%% Adds the current context to the records that have none.
-spec inject([hstreamdb:record()]) -> [hstreamdb:record()].
inject(Records) ->
    case current() of
        [] -> Records;
        Context -> [inject(Context, hstreamdb_term:record(Record)) || Record <- Records]
    end.

inject(Context, {Key, Payload}) ->
    {Key, Payload, Context};
inject(Context, {Key, Payload, Attributes} = Record) ->
    case traceparent(Record) of
        undefined -> {Key, Payload, Context ++ [Pair || {Name, _} = Pair <- Attributes, Name =/= ?PARENT, Name =/= ?STATE]};
        _ -> Record
    end.

%% Returns the current `traceparent', if there is one.
-spec current_parent() -> [binary()].
current_parent() -> [Parent || {?PARENT, Parent} <- current()].

current() ->
    case {erlang:module_loaded(opentelemetry), get(?CURRENT)} of
        {true, _} -> hstreamdb_optional:call(otel_propagator_text_map, inject, [?PROPAGATOR, []]);
        {false, undefined} -> [];
        {false, Context} -> Context
    end.

%% Calls `Function' with the record's context as the current one.
-spec with_parent(hstreamdb:received(), fun(() -> Result)) -> Result.
with_parent(#{attributes := Attributes} = Record, Function) ->
    Logged = maps:with(?LOGGED, logger_metadata()),
    try
        case traceparent(Record) of
            undefined -> Function();
            _ -> with(erlang:module_loaded(opentelemetry), maps:to_list(maps:with([?PARENT, ?STATE], Attributes)), Function)
        end
    after
        logger:set_process_metadata(maps:merge(maps:without(?LOGGED, logger_metadata()), Logged))
    end.

logger_metadata() ->
    case logger:get_process_metadata() of
        undefined -> #{};
        Metadata -> Metadata
    end.

with(true, Context, Function) ->
    Token = hstreamdb_optional:call(otel_propagator_text_map, extract, [?PROPAGATOR, lists:map(fun with_known_flags/1, Context)]),
    try
        Function()
    after
        hstreamdb_optional:call(otel_ctx, detach, [Token])
    end;
with(false, Context, Function) ->
    put(?CURRENT, Context),
    try
        Function()
    after
        erase(?CURRENT)
    end.

%% opentelemetry_api 1.5.0 refuses any flag other than `sampled', such as the flag `random' that Python sets.
with_known_flags({?PARENT, <<_Version:2/binary, Ids:51/binary, Flags:2/binary, _/binary>>}) ->
    {?PARENT, <<"00", Ids/binary, $0, ($0 + binary_to_integer(Flags, 16) band 1)>>};
with_known_flags(Other) ->
    Other.

%% Returns the attribute `traceparent' of a record, if it is valid.
-spec traceparent(hstreamdb:record()) -> binary() | undefined.
traceparent(#{attributes := #{?PARENT := Parent}}) -> valid(Parent);
traceparent({_Key, _Payload, Attributes}) when is_list(Attributes) -> valid(proplists:get_value(?PARENT, Attributes));
traceparent({_Key, _Payload, #{?PARENT := Parent}}) -> valid(Parent);
traceparent(_Record) -> undefined.

%% Later versions of the format may append fields.
valid(<<Version:2/binary, $-, Trace:32/binary, $-, Span:16/binary, $-, Flags:2/binary, Rest/binary>> = Parent) when
    Version =/= <<"ff">>,
    Trace =/= <<"00000000000000000000000000000000">>,
    Span =/= <<"0000000000000000">>,
    (Rest =:= <<>> orelse (Version =/= <<"00">> andalso binary_part(Rest, 0, 1) =:= <<"-">>))
->
    case lists:all(fun is_hex/1, [Version, Trace, Span, Flags]) of
        true -> Parent;
        false -> undefined
    end;
valid(_Other) ->
    undefined.

is_hex(<<Digit, Rest/binary>>) when Digit >= $0, Digit =< $9; Digit >= $a, Digit =< $f -> is_hex(Rest);
is_hex(Rest) -> Rest =:= <<>>.
