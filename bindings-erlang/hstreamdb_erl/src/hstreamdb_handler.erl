%% @private Calls the handler of an {@link hstreamdb_consumer} process, and reports its result to the core.
-module(hstreamdb_handler).

-include_lib("kernel/include/logger.hrl").

-export([unit/1, new/4, handle/5]).
-export_type([t/0]).

-record(handler, {
    module :: module(),
    client :: reference(),
    subscription :: binary(),
    codec :: hstreamdb_codec:t() | undefined,
    tracing :: boolean()
}).
-opaque t() :: #handler{}.

%% Returns the argument of the module's handler. The module must be loaded.
-spec unit(module()) -> batch | record | none.
unit(Module) ->
    case {erlang:function_exported(Module, handle_records, 2), erlang:function_exported(Module, handle_record, 2)} of
        {true, _} -> batch;
        {false, true} -> record;
        {false, false} -> none
    end.

%% `Options' are the consumer's options.
-spec new(module(), reference(), hstreamdb:text(), hstreamdb:options()) -> t().
new(Module, Client, Subscription, Options) ->
    {[Codec], _} = hstreamdb_core:split_options([codec], Options),
    #handler{
        module = Module,
        client = Client,
        subscription = hstreamdb_term:text(Subscription),
        codec = Codec,
        tracing = hstreamdb_nif:is_tracing(Client)
    }.

%% Runs a task and completes it.
-spec handle(t(), reference(), hstreamdb:batch() | hstreamdb:received(), pos_integer(), State) ->
    {ok, State} | {stop, term(), State}.
%% The core applies `on_unreadable' to a batch that cannot be decoded, so only report the failure.
handle(_Handler, Task, #{records := {error, #{message := Message}}}, _Tries, State) ->
    ok = hstreamdb_nif:failed(Task, returned, Message),
    {ok, State};
handle(#handler{client = Client} = Handler, Task, #{consumer := Consumer} = Input, Tries, State) ->
    ok = hstreamdb_core:enter_handler(Client, Consumer),
    try
        complete(Task, Input, traced(Handler, Input, State))
    catch
        Class:Reason:Stack when is_map_key(records, Input) ->
            %% The process crashes, and `gen_server' logs the exception.
            ok = abandon(Task, Consumer),
            erlang:raise(Class, Reason, hstreamdb_secret:without_arguments(Stack));
        Class:Reason:Stack ->
            ok = log(Handler, Input, Tries, {Class, Reason, hstreamdb_secret:without_arguments(Stack)}),
            ok = fail(Task, raised, hstreamdb_exception:summary(Class, Reason)),
            {ok, State}
    after
        hstreamdb_core:leave_handler()
    end.

traced(#handler{tracing = true} = Handler, #{id := _} = Record, State) ->
    hstreamdb_trace_context:with_parent(Record, fun() -> measured(Handler, Record, State) end);
traced(Handler, Input, State) ->
    measured(Handler, Input, State).

measured(#handler{subscription = Subscription} = Handler, Input, State) ->
    case erlang:module_loaded(telemetry) of
        true ->
            Records = maps:get(records, Input, [Input]),
            Call = fun() -> call(Handler, Input, State) end,
            hstreamdb_telemetry:span(process, #{subscription => Subscription}, Records, Call);
        false ->
            call(Handler, Input, State)
    end.

call(#handler{module = Module, codec = Codec}, #{records := _} = Batch, State) ->
    case Module:handle_records(Batch, State) of
        {error, #{kind := codec, message := _} = Error, Next} when Codec =/= undefined -> {invalid, Error, Next};
        Result -> checked(Result)
    end;
call(#handler{module = Module, codec = undefined}, Record, State) ->
    checked(Module:handle_record(Record, State));
call(#handler{module = Module, codec = Codec}, Record, State) ->
    case hstreamdb_codec:decode(Codec, Record) of
        {ok, Value} -> checked(Module:handle_record(Record#{value => Value}, State));
        {error, Error} -> {invalid, Error, State}
    end.

checked({Tag, _State} = Result) when Tag =:= ok; Tag =:= nack -> Result;
checked({nack, DelayMs, _State} = Result) when is_integer(DelayMs), DelayMs >= 0 -> Result;
checked({Tag, _Reason, _State} = Result) when Tag =:= error; Tag =:= reject; Tag =:= stop -> Result;
%% The value may contain the state.
checked(Other) -> error({bad_return_value, hstreamdb_secret:outline(Other)}).

complete(Task, _Input, {ok, State}) ->
    ok = hstreamdb_nif:handled(Task),
    {ok, State};
complete(Task, Input, {nack, State}) ->
    complete(Task, Input, {nack, undefined, State});
complete(Task, #{consumer := Consumer} = Input, {nack, DelayMs, State}) ->
    settled(Task, Input, hstreamdb_consuming:nack(Consumer, ids(Input), DelayMs), State);
complete(Task, #{consumer := Consumer} = Input, {reject, Reason, State}) ->
    settled(Task, Input, hstreamdb_consuming:reject(Consumer, ids(Input), Reason), State);
complete(Task, _Input, {error, Reason, State}) ->
    ok = fail(Task, returned, hstreamdb_term:reason(Reason)),
    {ok, State};
complete(Task, _Input, {invalid, #{message := Message}, State}) ->
    ok = hstreamdb_nif:failed(Task, invalid, Message),
    {ok, State};
complete(Task, #{consumer := Consumer}, {stop, _Reason, _State} = Stop) ->
    ok = abandon(Task, Consumer),
    Stop.

%% A nack or a reject that the consumer refuses is a failure of the handler.
settled(Task, Input, ok, State) -> complete(Task, Input, {ok, State});
settled(Task, Input, {error, Error}, State) -> complete(Task, Input, {error, Error, State}).

ids(#{handle := Batch}) -> Batch;
ids(#{id := Id}) -> [Id].

%% Otherwise the next task would count as a delivery attempt, and unsubscribing would wait for this one.
abandon(Task, {Consumer, _}) ->
    ok = hstreamdb_nif:stop_delivery(Consumer),
    fail(Task, exiting, <<"the process is ending">>).

%% Completes a task with a failure. If a shutdown has begun, the core returns the records instead.
fail(Task, Cause, Text) ->
    _ = is_shutdown_pending() andalso hstreamdb_nif:interrupt(Task),
    hstreamdb_nif:failed(Task, Cause, Text).

%% A request of the supervisor, or of `gen_server:stop/1', waits in the mailbox while the handler runs.
is_shutdown_pending() ->
    {messages, Messages} = process_info(self(), messages),
    IsShutdown = fun
        ({'EXIT', _, shutdown}) -> true;
        ({'EXIT', _, {shutdown, _}}) -> true;
        ({system, _, {terminate, _}}) -> true;
        (_) -> false
    end,
    lists:any(IsShutdown, Messages).

log(#handler{module = Module, subscription = Subscription}, #{id := Id}, Tries, {Class, Reason, Stack}) ->
    ?LOG_ERROR(
        "~tp:handle_record/2 failed on record ~ts of subscription ~ts (try ~b)~n~ts",
        [Module, hstreamdb_term:id_to_binary(Id), Subscription, Tries, hstreamdb_exception:format(Class, Reason, Stack)],
        #{crash_reason => {Reason, Stack}}
    ).
