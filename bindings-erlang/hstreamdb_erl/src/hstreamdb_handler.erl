%% @private Calls the callback module of an {@link hstreamdb_consumer}, and reports the handler's result to the core.
-module(hstreamdb_handler).

-include_lib("kernel/include/logger.hrl").

-export([unit/1, register_name/2, new/2, has_own_process/2, handle/3, decline/1, exited/3, notify/3, pass/3, terminate/3, is_cancelled/0, redact/1]).
-export_type([t/0, call/0, message/0]).

-record(handler, {
    module :: module(),
    crash_policy :: hstreamdb_crash_policy:t(),
    on_failure :: hstreamdb_failure:on_failure(),
    close_ms :: non_neg_integer(),
    client :: reference(),
    subscription :: binary(),
    codec :: hstreamdb_codec:t() | undefined,
    own_process :: boolean() | auto,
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

%% Registers the calling process where `gen_server:call/2' finds the consumer's name. An atom is left free unless the
%% module takes messages.
-spec register_name(module(), {ok, hstreamdb_names:name()} | error) -> ok.
register_name(Module, {ok, Name}) when is_atom(Name) ->
    Takes = fun({Function, Arity}) -> erlang:function_exported(Module, Function, Arity) end,
    _ = lists:any(Takes, [{handle_call, 3}, {handle_cast, 2}, {handle_info, 2}]) andalso hstreamdb_names:register_also({local, Name}),
    ok;
register_name(_Module, {ok, Name}) ->
    hstreamdb_names:register_also(Name);
register_name(_Module, error) ->
    ok.

%% Takes the client's handle, and the options of the consumer's process.
-spec new(reference(), map()) -> t().
new(Client, #{module := Module, subscription := Subscription, options := Options, on_crash := Policy, close_ms := CloseMs} = All) ->
    {[Codec], _} = hstreamdb_core:split_options([codec], Options),
    #handler{
        module = Module,
        crash_policy = Policy,
        on_failure = maps:get(on_failure, All),
        close_ms = CloseMs,
        client = Client,
        subscription = hstreamdb_term:text(Subscription),
        codec = Codec,
        own_process = maps:get(own_process, All, auto),
        tracing = hstreamdb_nif:is_tracing(Client)
    }.

%% Whether each call gets a new process. With `auto', only the server's response to the consumer can tell.
-spec has_own_process(t(), hstreamdb:consumer()) -> boolean().
has_own_process(#handler{own_process = auto}, {Consumer, _}) -> hstreamdb_nif:is_job_queue(Consumer);
has_own_process(#handler{own_process = OwnProcess}, _Consumer) -> OwnProcess.

%% Calls the handler, unless the core has withdrawn the call, and completes its task.
-spec handle(t(), call(), State) -> {ok, State} | {stop, term(), State}.
handle(Handler, {hstreamdb_handle, Consumer, _Task, Input, _Tries} = Call, State) ->
    IsReadable = is_list(maps:get(records, Input, [])),
    case IsReadable andalso has_own_process(Handler, Consumer) of
        true -> handle_in_own_process(Handler, Call, State);
        false -> handle_in_place(Handler, Call, State)
    end.

handle_in_place(Handler, {hstreamdb_handle, _Consumer, Task, Input, Tries}, State) ->
    case hstreamdb_nif:begin_call(Task) of
        true ->
            Result = handle(Handler, Task, Input, Tries, fun() -> traced(Handler, Input, State) end, State),
            %% The watchdog is about to kill this process, which must not start another call.
            _ = hstreamdb_nif:progress(Task) =:= overdue andalso exit(self(), kill),
            Result;
        false ->
            {ok, State}
    end.

%% The new process begins the call, so the watchdog kills only that one. The caller reports the result, because the next
%% record of the key must also wait for the processes that the call has started.
handle_in_own_process(Handler, {hstreamdb_handle, Consumer, Task, Input, Tries} = Call, State) ->
    Worker = self(),
    Run = fun() ->
        ok = hstreamdb_consuming:set_role({worker, Worker}),
        ok = enter(Handler, Consumer, Task),
        hstreamdb_nif:begin_call(Task) andalso traced(Handler, Input, State)
    end,
    ok = hstreamdb_nif:mark_endable(Task),
    Ending = hstreamdb_own_process:run(Run, on_stop(Handler, Consumer)),
    Result =
        case {hstreamdb_nif:progress(Task), Ending} of
            {Progress, _} when Progress =:= overdue; Progress =:= ended ->
                {ok, State};
            {_, {exited, Reason}} ->
                case exited(Handler, Call, Reason) of
                    true -> {ok, State};
                    false -> {stop, Reason, State}
                end;
            _ ->
                handle(Handler, Task, Input, Tries, fun() -> hstreamdb_own_process:result(Ending) end, State)
        end,
    ok = end_if_overdue(Handler, Call),
    Result.

%% Without workers, the consumer's process is waiting for the call when a shutdown arrives.
on_stop(#handler{crash_policy = Policy, close_ms = CloseMs}, {Consumer, _}) ->
    case hstreamdb_crash_policy:workers(Policy) of
        0 -> fun() -> hstreamdb_nif:drain(Consumer, CloseMs) end;
        _ -> none
    end.

should_exit(#handler{crash_policy = Policy} = Handler, Consumer) ->
    hstreamdb_crash_policy:should_exit(Policy, has_own_process(Handler, Consumer)).

end_if_overdue(Handler, {hstreamdb_handle, _Consumer, Task, Input, Tries}) ->
    case hstreamdb_nif:awaits_action(Task) of
        true -> hstreamdb_nif:timed_out(Task, decide(Handler, hstreamdb_failure:new(Input, Tries, {timeout, timeout})));
        false -> ok
    end.

%% Ends a call without the handler. The records of a stopped consumer go back to the server as unseen.
-spec decline(call()) -> ok.
decline({hstreamdb_handle, _Consumer, Task, _Input, _Tries}) -> hstreamdb_nif:failed(Task, stopped, <<"the consumer has left">>, default, true).

%% Ends a call whose process has exited. Returns whether the consumer continues.
-spec exited(t(), call(), Reason :: term()) -> boolean().
exited(Handler, {hstreamdb_handle, Consumer, Task, Input, Tries} = Call, Reason) ->
    Failure = hstreamdb_failure:new(Input, Tries, {exit, Reason, []}),
    case hstreamdb_nif:progress(Task) of
        overdue ->
            ok = end_if_overdue(Handler, Call),
            true;
        Progress ->
            case Progress =/= running orelse should_exit(Handler, Consumer) of
                true ->
                    ok = abandon(Task, Consumer, exiting, hstreamdb_failure:text(Failure)),
                    false;
                false ->
                    ok = fail(Handler, Task, crashed, Failure),
                    true
            end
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
        {_Consumer, {Task, _CloseMs}} ->
            ok = report_shutdown(),
            hstreamdb_nif:is_cancelled(Task);
        undefined ->
            false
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
handle(_Handler, Task, #{records := {error, #{message := Message}}}, _Tries, _Run, State) ->
    ok = hstreamdb_nif:failed(Task, failed, Message, default, false),
    {ok, State};
handle(Handler, Task, #{consumer := Consumer} = Input, Tries, Run, State) ->
    ok = enter(Handler, Consumer, Task),
    try settle(Input, Run()) of
        Result -> complete(Handler, Task, Input, Tries, Result)
    catch
        Class:Reason:Stack ->
            ok = raised(Handler, Task, Input, Tries, {Class, Reason, hstreamdb_secret:without_arguments(Stack)}),
            {ok, State}
    after
        hstreamdb_core:leave_handler()
    end.

enter(#handler{client = Client, close_ms = CloseMs}, Consumer, Task) ->
    ok = hstreamdb_core:enter_handler(Client, Consumer, {Task, CloseMs}),
    hstreamdb_links:begin_call().

raised(Handler, Task, #{consumer := Consumer} = Input, Tries, {Class, Reason, Stack} = Exception) ->
    Failure = hstreamdb_failure:new(Input, Tries, Exception),
    Cause =
        case end_failed_call(Reason) of
            _ when is_map_key(records, Input) -> crashed;
            Other -> Other
        end,
    case Cause =:= crashed andalso should_exit(Handler, Consumer) of
        true ->
            %% `gen_server' logs the exception.
            ok = hstreamdb_failure:log_advice(Failure),
            ok = abandon(Task, Consumer, exiting, hstreamdb_failure:text(Failure)),
            erlang:raise(Class, Reason, Stack);
        false ->
            fail(Handler, Task, Cause, Failure)
    end.

end_failed_call(Reason) ->
    case hstreamdb_links:end_call(true) of
        [] ->
            failed;
        _ ->
            ok = hstreamdb_links:mark_reported(Reason),
            linked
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

%% Applies the handler's own outcome.
settle(Input, {nack, State}) ->
    settle(Input, {nack, undefined, State});
settle(#{consumer := Consumer} = Input, {nack, DelayMs, State}) ->
    settled(hstreamdb_consuming:nack(Consumer, ids(Input), DelayMs), State);
settle(#{consumer := Consumer} = Input, {postpone, DelayMs, State}) ->
    settled(hstreamdb_consuming:postpone(Consumer, ids(Input), DelayMs), State);
settle(#{consumer := Consumer} = Input, {reject, Reason, State}) ->
    settled(hstreamdb_consuming:reject(Consumer, ids(Input), Reason), State);
settle(_Input, Result) ->
    Result.

%% An outcome that the consumer refuses is a failure of the handler.
settled(ok, State) -> {settled, State};
settled({error, Error}, State) -> {error, Error, State}.

ids(#{handle := Batch}) -> Batch;
ids(#{id := Id}) -> [Id].

complete(Handler, Task, Input, Tries, {Tag, State}) ->
    %% This copies the mailbox, so it comes before `handled/1' puts the next call there.
    case hstreamdb_links:end_call(Tag =/= ok) of
        [Cause | _] when Tag =:= ok ->
            ok = hstreamdb_links:mark_reported(Cause),
            ok = fail(Handler, Task, linked, hstreamdb_failure:new(Input, Tries, {returned, {linked_exit, Cause}}));
        _ ->
            ok = hstreamdb_nif:handled(Task)
    end,
    {ok, State};
complete(Handler, Task, Input, Tries, {error, Reason, State}) ->
    ok = fail(Handler, Task, end_failed_call(Reason), hstreamdb_failure:new(Input, Tries, {returned, Reason})),
    {ok, State};
complete(Handler, Task, Input, Tries, {invalid, Error, State}) ->
    _ = hstreamdb_links:end_call(true),
    ok = fail(Handler, Task, invalid, hstreamdb_failure:new(Input, Tries, {invalid, Error})),
    {ok, State};
complete(_Handler, Task, #{consumer := Consumer}, _Tries, {stop, _Reason, _State} = Stop) ->
    ok = abandon(Task, Consumer, stopped, <<"the process is ending">>),
    Stop.

%% Fails the last call of a consumer's process.
abandon(Task, {Consumer, _}, Cause, Text) ->
    ok = hstreamdb_nif:stop_delivery(Consumer),
    ok = report_shutdown(),
    hstreamdb_nif:failed(Task, Cause, Text, default, true).

%% Completes a task with a failure. If the call is cancelled, the core returns the records instead.
fail(#handler{module = Module, subscription = Subscription} = Handler, Task, Cause, #{kind := Kind} = Failure) ->
    ok = report_shutdown(),
    Action =
        case Kind =/= invalid andalso hstreamdb_nif:is_cancelled(Task) of
            true -> default;
            false -> decide(Handler, Failure)
        end,
    %% The core logs the failures that have no stack trace.
    IsLogged = Kind =:= raised,
    _ = IsLogged andalso hstreamdb_failure:log(Module, Subscription, with_codec(Handler, Failure), hstreamdb_nif:next_step(Task, Cause, Action)),
    hstreamdb_nif:failed(Task, Cause, hstreamdb_failure:text(Failure), Action, IsLogged).

decide(#handler{on_failure = OnFailure} = Handler, Failure) -> hstreamdb_failure:decide(OnFailure, with_codec(Handler, Failure)).

with_codec(#handler{codec = Codec}, #{record := Record} = Failure) when Codec =/= undefined -> Failure#{record := Record#{codec => Codec}};
with_codec(_Handler, Failure) -> Failure.

%% Tells the core of a request of the supervisor, or of `gen_server:stop/1'. It waits in the mailbox while the handler runs.
report_shutdown() ->
    case hstreamdb_core:handled_task() of
        {{Consumer, _}, {_Task, CloseMs}} ->
            _ = lists:any(fun is_shutdown/1, hstreamdb_reply:mailbox()) andalso hstreamdb_nif:drain(Consumer, CloseMs),
            ok;
        undefined ->
            ok
    end.

is_shutdown({'EXIT', From, shutdown}) -> not hstreamdb_links:is_of_call(From);
is_shutdown({'EXIT', From, {shutdown, _}}) -> not hstreamdb_links:is_of_call(From);
is_shutdown({system, _, {terminate, _}}) -> true;
is_shutdown(_Message) -> false.
