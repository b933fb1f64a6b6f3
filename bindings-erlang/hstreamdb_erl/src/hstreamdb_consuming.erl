%% @private Starts and stops consumers, requests their batches and acknowledges records.
-module(hstreamdb_consuming).

-include("hstreamdb.hrl").

-export([subscribe/3, subscribe/4, run/6, set_active/2, set_paused/2, is_paused/1, ack/2, ack_batch/1, unsubscribe/2]).
-export([nack/3, nack/4, reject/3, postpone/3, extend/2]).
-export([set_role/1, consumer_of/1, is_own_process/1]).

%% A native call with more ids than this runs on a dirty scheduler.
-define(MAX_SHORT_LIST, 100).
%% The process dictionary key of a {@type role()}.
-define(ROLE, '$hstreamdb_consumer').

%% The part that a process plays in an {@link hstreamdb_consumer}. `IsPaused' applies while there is no consumer.
-type role() :: {owner, hstreamdb:consumer() | undefined, IsPaused :: boolean()} | {worker, Owner :: pid()}.
-type started() :: {ok, hstreamdb:consumer()} | {error, hstreamdb:error()}.

-spec subscribe(reference(), hstreamdb:text(), hstreamdb:options()) -> started().
subscribe(Client, Subscription, Options) -> subscribe(Client, Subscription, Options, begun).

%% The attempt of a `queued' record starts only with `hstreamdb_nif:begin_record/2'.
-spec subscribe(reference(), hstreamdb:text(), hstreamdb:options(), begun | queued) -> started().
subscribe(Client, Subscription, Options, Arrival) ->
    {[Event, Active, Codec], Rest} = hstreamdb_core:split_options([on_event, active, codec], Options),
    Subscribed = start(Codec, fun(Attached) ->
        hstreamdb_nif:subscribe(
            Client,
            hstreamdb_term:text(Subscription),
            hstreamdb_term:options(Rest),
            hstreamdb_listener:events(consumer, Event, hstreamdb_absent:atom(Client)),
            Attached,
            Arrival =:= queued
        )
    end),
    case Subscribed of
        {ok, Consumer} when Active =/= undefined ->
            ok = set_active(Consumer, Active),
            Subscribed;
        _ ->
            Subscribed
    end.

%% `Watchdog' has the {@link hstreamdb_watchdog}, the number of workers, and whether `on_failure' is set.
-spec run(reference(), hstreamdb:text(), hstreamdb:options(), hstreamdb:options(), batch | record, Watchdog) -> started() when
    Watchdog :: {pid(), non_neg_integer(), boolean()} | nil.
run(Client, Subscription, Options, Handling, Unit, Watchdog) ->
    {[Codec], Rest} = hstreamdb_core:split_options([codec], Options),
    start(Codec, fun(Attached) ->
        hstreamdb_nif:run(
            Client,
            hstreamdb_term:text(Subscription),
            hstreamdb_term:options(Rest),
            hstreamdb_term:options(Handling),
            Attached,
            Unit =:= record,
            Watchdog
        )
    end).

%% The native consumer keeps the codec as a binary, and attaches it to the records of every batch.
start(undefined, Start) ->
    hstreamdb_reply:call(Start(<<>>));
start(Codec, Start) ->
    case hstreamdb_codec:check(Codec, decode) of
        ok -> hstreamdb_reply:call(Start(term_to_binary(Codec)));
        {error, _} = Error -> Error
    end.

-spec set_active(hstreamdb:consumer(), hstreamdb:demand()) -> ok | {error, hstreamdb:error()}.
set_active({Consumer, _}, true) -> hstreamdb_nif:set_granted(Consumer, -1);
set_active({Consumer, _}, false) -> hstreamdb_nif:set_granted(Consumer, 0);
set_active({Consumer, _}, once) -> hstreamdb_nif:set_granted(Consumer, 1);
set_active({Consumer, _}, {records, Records}) -> hstreamdb_nif:grant_records(Consumer, Records);
set_active({Consumer, _}, Batches) -> hstreamdb_nif:grant(Consumer, Batches).

-spec set_paused(hstreamdb:consumer() | pid(), boolean()) -> ok | {error, hstreamdb:error()}.
set_paused({Consumer, _}, IsPaused) ->
    hstreamdb_nif:set_paused(Consumer, IsPaused);
set_paused(Process, IsPaused) ->
    Request = {set_paused, IsPaused},
    case is_own_process(Process) andalso owner(Process) of
        false -> gen_server:call(Process, {hstreamdb_consumer, Request}, infinity);
        {Owner, undefined, _} -> gen_server:cast(Owner, {hstreamdb_consumer, Request, none});
        {_Owner, Consumer, _} -> set_paused(Consumer, IsPaused)
    end.

-spec is_paused(hstreamdb:consumer() | pid()) -> boolean().
is_paused({Consumer, _}) ->
    hstreamdb_nif:is_paused(Consumer);
is_paused(Process) ->
    case is_own_process(Process) andalso owner(Process) of
        false -> gen_server:call(Process, {hstreamdb_consumer, is_paused}, infinity);
        {_Owner, undefined, IsPaused} -> IsPaused;
        {_Owner, Consumer, _} -> is_paused(Consumer)
    end.

%% Publishes the role of the calling process. Others read it without a call, because a handler may be waiting for them.
-spec set_role(role()) -> ok.
set_role(Role) ->
    _ = put(?ROLE, Role),
    ok.

%% Returns the consumer of a process, or `error' while it has none.
-spec consumer_of(pid() | undefined) -> {ok, hstreamdb:consumer()} | error | {error, hstreamdb:error()}.
consumer_of(Process) ->
    case owner(Process) of
        {_Owner, undefined, _} -> error;
        {_Owner, Consumer, _} -> {ok, Consumer};
        starting -> error;
        other -> hstreamdb_reply:invalid("~p is not an hstreamdb_consumer process of this node", [Process])
    end.

%% Whether the calling process belongs to the same {@link hstreamdb_consumer}. It must then not wait for that process.
-spec is_own_process(pid() | undefined) -> boolean().
is_own_process(Process) ->
    case get(?ROLE) =/= undefined andalso {owner(self()), owner(Process)} of
        {{Owner, _, _}, {Owner, _, _}} -> true;
        _ -> false
    end.

%% Returns the owner with its role. `starting' also stands for a process that has exited.
owner(undefined) ->
    starting;
owner(Process) when node(Process) =/= node() ->
    other;
owner(Process) ->
    case process_info(Process, dictionary) of
        undefined -> starting;
        {dictionary, Entries} -> owner(Process, proplists:get_value(?ROLE, Entries), proplists:get_value('$initial_call', Entries))
    end.

owner(Process, {owner, Consumer, IsPaused}, _Call) -> {Process, Consumer, IsPaused};
owner(_Process, {worker, Owner}, _Call) -> owner(Owner);
owner(_Process, undefined, {hstreamdb_consumer, _, _}) -> starting;
owner(_Process, undefined, _Call) -> other.

-spec ack(hstreamdb:consumer(), [#record_id{}]) -> ok | {error, hstreamdb:error()}.
ack({Consumer, _}, Ids) when length(Ids) > ?MAX_SHORT_LIST -> hstreamdb_nif:ack_many(Consumer, Ids);
ack({Consumer, _}, Ids) -> hstreamdb_nif:ack(Consumer, Ids).

-spec ack_batch(hstreamdb:batch()) -> ok | {error, hstreamdb:error()}.
ack_batch(#{consumer := {Consumer, _}, handle := Handle}) ->
    case hstreamdb_nif:ack_batch(Consumer, Handle) of
        busy -> hstreamdb_nif:ack_large_batch(Consumer, Handle);
        Result -> Result
    end.

%% `Records' is a list of ids, or the handle of a batch.
-spec nack(hstreamdb:consumer(), [#record_id{}] | reference(), non_neg_integer() | hstreamdb:nothing()) ->
    ok | {error, hstreamdb:error()}.
nack(Consumer, Records, DelayMs) -> nack(Consumer, Records, DelayMs, <<>>).

%% If this was their last attempt, the dead letters have the reason.
-spec nack(hstreamdb:consumer(), [#record_id{}] | reference(), non_neg_integer() | hstreamdb:nothing(), binary()) ->
    ok | {error, hstreamdb:error()}.
nack({Consumer, _}, Records, DelayMs, Reason) ->
    case hstreamdb_term:is_nothing(DelayMs) of
        true -> hstreamdb_nif:nack(Consumer, Records, nil, Reason);
        false -> hstreamdb_nif:nack(Consumer, Records, DelayMs, Reason)
    end.

-spec reject(hstreamdb:consumer(), [#record_id{}] | reference(), term()) -> ok | {error, hstreamdb:error()}.
reject({Consumer, _}, Records, Reason) -> hstreamdb_nif:reject(Consumer, Records, hstreamdb_term:reason(Reason)).

-spec postpone(hstreamdb:consumer(), [#record_id{}] | reference(), non_neg_integer()) -> ok | {error, hstreamdb:error()}.
postpone({Consumer, _}, Records, DelayMs) -> hstreamdb_nif:postpone(Consumer, Records, DelayMs).

-spec extend(hstreamdb:consumer(), [#record_id{}] | reference()) -> ok | {error, hstreamdb:error()}.
extend({Consumer, _}, Records) -> hstreamdb_nif:extend(Consumer, Records).

-spec unsubscribe(hstreamdb:consumer(), non_neg_integer()) -> {ok, map()} | {error, hstreamdb:error()}.
unsubscribe({Handle, _} = Consumer, TimeoutMs) ->
    _ = hstreamdb_nif:stop_delivery(Handle),
    Mailbox = hstreamdb_reply:mailbox(),
    Unseen = [Batch || {hstreamdb_records, {From, _}, #{handle := Batch}} <- Mailbox, From =:= Handle],
    _ = [hstreamdb_nif:return_unseen(Handle, Batch) || Batch <- Unseen],
    Leaving = hstreamdb_nif:unsubscribe(Handle, TimeoutMs),
    case hstreamdb_core:is_handling(Consumer) of
        true ->
            ok = hstreamdb_reply:ignore(Leaving),
            {ok, #{clean => false, unsent_acks => 0, unfinished_handlers => 1}};
        false ->
            hstreamdb_reply:call(Leaving, TimeoutMs)
    end.
