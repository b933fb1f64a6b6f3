%% @private Calls the callback module of an {@link hstreamdb_consumer}, and reports the handler's result to the core.
-module(hstreamdb_handler).

-include_lib("kernel/include/logger.hrl").

-export([unit/1, new/4, handle/3, decline/1, notify/3, pass/3, terminate/3, is_cancelled/0, redact/1]).
-export_type([t/0, call/0, message/0]).

-record(handler, {
    module :: module(),
    owner :: pid(),
    client :: reference(),
    subscription :: binary(),
    codec :: hstreamdb_codec:t() | undefined,
    tracing :: boolean()
}).
-opaque t() :: #handler{}.
%% The message in which the core asks for a handler call.
-type call() ::
    {hstreamdb_handle, hstreamdb:consumer(), Task :: reference(), hstreamdb:batch() | hstreamdb:received(), Tries :: pos_integer()}.

%% A message for the callback module.
-type message() :: {call, Request :: term(), gen_server:from()} | {cast | info, term()}.

%% Returns the argument of the module's handler. The module must be loaded.
-spec unit(module()) -> batch | record | none.
unit(Module) ->
    case {erlang:function_exported(Module, handle_records, 2), erlang:function_exported(Module, handle_record, 2)} of
        {true, _} -> batch;
        {false, true} -> record;
        {false, false} -> none
    end.

%% Call it in the process that owns the consumer. `Options' are the consumer's options.
-spec new(module(), reference(), hstreamdb:text(), hstreamdb:options()) -> t().
new(Module, Client, Subscription, Options) ->
    {[Codec], _} = hstreamdb_core:split_options([codec], Options),
    #handler{
        module = Module,
        owner = self(),
        client = Client,
        subscription = hstreamdb_term:text(Subscription),
        codec = Codec,
        tracing = hstreamdb_nif:is_tracing(Client)
    }.

%% Calls the handler, unless the core has withdrawn the call, and completes its task.
-spec handle(t(), call(), State) -> {ok, State} | {stop, term(), State}.
handle(Handler, {hstreamdb_handle, _Consumer, Task, Input, Tries}, State) ->
    case hstreamdb_nif:admit(Task) of
        true ->
            Result = handle(Handler, Task, Input, Tries, State),
            %% The watchdog is about to kill this process, which must not start another call.
            _ = hstreamdb_nif:is_overdue(Task) andalso exit(self(), kill),
            Result;
        false ->
            {ok, State}
    end.

%% Ends a call without the handler. The records of a stopped consumer go back to the server as unseen.
-spec decline(call()) -> ok.
decline({hstreamdb_handle, _Consumer, Task, _Input, _Tries}) ->
    case hstreamdb_nif:admit(Task) of
        true ->
            _ = hstreamdb_nif:interrupt(Task),
            hstreamdb_nif:failed(Task, exiting, <<"the consumer has left">>);
        false ->
            ok
    end.

%% Calls the optional `handle_event/2'.
-spec notify(module(), hstreamdb:event(), State) -> State.
notify(Module, Event, State) ->
    case optional(Module, handle_event, [Event, State]) of
        {ok, Result} ->
            {ok, Next} = Result,
            Next;
        undefined ->
            State
    end.

%% Calls the optional `handle_call/3', `handle_cast/2' or `handle_info/2'.
-spec pass(module(), message(), State) -> {ok, State} | {stop, term(), State}.
pass(Module, {call, Request, From}, State) ->
    case optional(Module, handle_call, [Request, From, State]) of
        undefined -> replied(From, {error, unknown_call}, {ok, State});
        {ok, {reply, Reply, Next}} -> replied(From, Reply, {ok, Next});
        {ok, {reply, Reply, Next, hibernate}} -> replied(From, Reply, continued({noreply, Next, hibernate}));
        {ok, {stop, Reason, Reply, Next}} -> replied(From, Reply, {stop, Reason, Next});
        {ok, Result} -> continued(Result)
    end;
%% The answer to a receipt that no handler has awaited.
pass(_Module, {info, {hstreamdb, Reference, _}}, State) when is_reference(Reference) ->
    {ok, State};
pass(Module, {Kind, Message}, State) ->
    Function = maps:get(Kind, #{cast => handle_cast, info => handle_info}),
    case optional(Module, Function, [Message, State]) of
        undefined ->
            Shown = hstreamdb_secret:outline(Message),
            ?LOG_WARNING("~tp does not export ~s/2; dropping ~0tP", [Module, Function, Shown, 10]),
            {ok, State};
        {ok, Result} ->
            continued(Result)
    end.

optional(Module, Function, Arguments) ->
    case erlang:function_exported(Module, Function, length(Arguments)) of
        true -> {ok, hstreamdb_secret:run(fun() -> apply(Module, Function, Arguments) end)};
        false -> undefined
    end.

replied(From, Reply, Result) ->
    gen_server:reply(From, Reply),
    Result.

continued({Tag, State}) when Tag =:= noreply; Tag =:= ok ->
    {ok, State};
%% The next record would wake the process, so it only frees its memory.
continued({noreply, State, hibernate}) ->
    true = erlang:garbage_collect(),
    {ok, State};
continued({stop, _Reason, _State} = Stop) ->
    Stop;
continued(Other) ->
    error({bad_return_value, hstreamdb_secret:outline(Other)}).

%% Calls the optional `terminate/2'.
-spec terminate(module(), term(), term()) -> ok.
terminate(Module, Reason, State) ->
    _ = optional(Module, terminate, [Reason, State]),
    ok.

-spec is_cancelled() -> boolean().
is_cancelled() ->
    case hstreamdb_core:handled_task() of
        {_Owner, Task} -> is_cancelled(Task);
        undefined -> false
    end.

%% Replaces the records of a call with their ids, for a crash report. Other messages are unchanged.
-spec redact(term()) -> term().
redact({hstreamdb_handle, Consumer, _Task, #{records := Records} = Batch, Tries}) when is_list(Records) ->
    {hstreamdb_handle, Consumer, '_', Batch#{records := [Id || #{id := Id} <- Records]}, Tries};
redact({hstreamdb_handle, Consumer, _Task, #{id := Id}, Tries}) ->
    {hstreamdb_handle, Consumer, '_', Id, Tries};
redact(Message) ->
    Message.

%% The core applies `on_unreadable' to a batch that cannot be decoded, so only report the failure.
handle(_Handler, Task, #{records := {error, #{message := Message}}}, _Tries, State) ->
    ok = hstreamdb_nif:failed(Task, returned, Message),
    {ok, State};
handle(#handler{client = Client, owner = Owner} = Handler, Task, #{consumer := Consumer} = Input, Tries, State) ->
    ok = hstreamdb_core:enter_handler(Client, Consumer, {Owner, Task}),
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
            hstreamdb_telemetry:process(maps:get(consumer, Input), Subscription, Records, Call);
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
        {ok, Value} -> checked(Module:handle_record(hstreamdb_codec:with_value(Record, Codec, Value), State));
        {error, Error} -> {invalid, Error, State}
    end.

checked({Tag, _State} = Result) when Tag =:= ok; Tag =:= nack -> Result;
checked({Tag, DelayMs, _State} = Result) when (Tag =:= nack orelse Tag =:= postpone), is_integer(DelayMs), DelayMs >= 0 ->
    Result;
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
complete(Task, #{consumer := Consumer} = Input, {postpone, DelayMs, State}) ->
    settled(Task, Input, hstreamdb_consuming:postpone(Consumer, ids(Input), DelayMs), State);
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

%% An outcome that the consumer refuses is a failure of the handler.
settled(Task, Input, ok, State) -> complete(Task, Input, {ok, State});
settled(Task, Input, {error, Error}, State) -> complete(Task, Input, {error, Error, State}).

ids(#{handle := Batch}) -> Batch;
ids(#{id := Id}) -> [Id].

%% Otherwise the next task would count as a delivery attempt, and unsubscribing would wait for this one.
abandon(Task, {Consumer, _}) ->
    _ = is_cancelled(Task) andalso hstreamdb_nif:interrupt(Task),
    ok = hstreamdb_nif:stop_delivery(Consumer),
    hstreamdb_nif:failed(Task, exiting, <<"the process is ending">>).

%% Completes a task with a failure. If the call is cancelled, the core returns the records instead.
fail(Task, Cause, Text) ->
    _ = is_shutdown_pending() andalso hstreamdb_nif:interrupt(Task),
    hstreamdb_nif:failed(Task, Cause, Text).

is_cancelled(Task) -> hstreamdb_nif:is_cancelled(Task) orelse is_shutdown_pending().

%% A request of the supervisor, or of `gen_server:stop/1', waits in the mailbox while the handler runs.
is_shutdown_pending() ->
    IsShutdown = fun
        ({'EXIT', _, shutdown}) -> true;
        ({'EXIT', _, {shutdown, _}}) -> true;
        ({system, _, {terminate, _}}) -> true;
        (_) -> false
    end,
    lists:any(IsShutdown, hstreamdb_reply:mailbox()).

log(#handler{module = Module, subscription = Subscription}, #{id := Id}, Tries, {Class, Reason, Stack}) ->
    ?LOG_ERROR(
        "~tp:handle_record/2 failed on record ~ts of subscription ~ts (try ~b)~n~ts",
        [Module, hstreamdb_term:id_to_binary(Id), Subscription, Tries, hstreamdb_exception:format(Class, Reason, Stack)],
        #{crash_reason => {Reason, Stack}}
    ).
