%% @private Starts and stops consumers, requests their batches and acknowledges records.
-module(hstreamdb_consuming).

-include("hstreamdb.hrl").

-export([subscribe/3, run/4, set_active/2, ack/2, ack_batch/1, unsubscribe/2]).

%% A native call with more ids than this runs on a dirty scheduler.
-define(MAX_SHORT_LIST, 100).
%% The ids of a batch are consecutive, so acknowledging this many takes only tens of microseconds.
-define(MAX_SHORT_BATCH, 1000).

-type started() :: {ok, hstreamdb:consumer()} | {error, hstreamdb:error()}.

-spec subscribe(reference(), hstreamdb:text(), hstreamdb:options()) -> started().
subscribe(Client, Subscription, Options) ->
    {[Event, Active], Rest} = hstreamdb_core:split_options([on_event, active], Options),
    Subscribed = hstreamdb_reply:call(
        hstreamdb_nif:subscribe(
            Client,
            hstreamdb_term:text(Subscription),
            hstreamdb_term:options(Rest),
            hstreamdb_listener:events(consumer, Event)
        )
    ),
    case Subscribed of
        {ok, Consumer} when Active =/= undefined ->
            ok = set_active(Consumer, Active),
            Subscribed;
        _ ->
            Subscribed
    end.

-spec run(reference(), hstreamdb:text(), hstreamdb:options(), hstreamdb:options()) -> started().
run(Client, Subscription, Options, Handling) ->
    hstreamdb_reply:call(
        hstreamdb_nif:run(
            Client, hstreamdb_term:text(Subscription), hstreamdb_term:options(Options), hstreamdb_term:options(Handling)
        )
    ).

-spec set_active(hstreamdb:consumer(), pos_integer() | once | boolean()) -> ok | {error, hstreamdb:error()}.
set_active({Consumer, _}, true) -> hstreamdb_nif:set_granted(Consumer, -1);
set_active({Consumer, _}, false) -> hstreamdb_nif:set_granted(Consumer, 0);
set_active({Consumer, _}, once) -> hstreamdb_nif:set_granted(Consumer, 1);
set_active({Consumer, _}, Batches) -> hstreamdb_nif:grant(Consumer, Batches).

-spec ack(hstreamdb:consumer(), [#record_id{}]) -> ok | {error, hstreamdb:error()}.
ack({Consumer, _}, Ids) when length(Ids) > ?MAX_SHORT_LIST -> hstreamdb_nif:ack_many(Consumer, Ids);
ack({Consumer, _}, Ids) -> hstreamdb_nif:ack(Consumer, Ids).

-spec ack_batch(hstreamdb:batch()) -> ok | {error, hstreamdb:error()}.
ack_batch(#{consumer := {Consumer, _}, handle := Handle, records := Records}) ->
    case is_list(Records) andalso length(Records) =< ?MAX_SHORT_BATCH of
        true -> hstreamdb_nif:ack_batch(Consumer, Handle);
        false -> hstreamdb_nif:ack_large_batch(Consumer, Handle)
    end.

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
