%% @private Opens producers and submits records to them. It takes native handles.
-module(hstreamdb_appending).

-include("hstreamdb.hrl").

-export([producer/3, append/2, append_many/2, append_async/2, submit/2]).

-spec producer(reference(), hstreamdb:text(), hstreamdb:options()) -> {ok, reference()} | {error, hstreamdb:error()}.
producer(Client, Stream, Options) ->
    {[Report], Rest} = hstreamdb_core:split_options([on_batch], Options),
    hstreamdb_reply:call(
        hstreamdb_nif:producer(
            Client,
            hstreamdb_term:text(Stream),
            hstreamdb_term:options(Rest),
            hstreamdb_listener:events(producer, Report),
            undefined
        )
    ).

-spec append(reference(), hstreamdb:record()) -> {ok, #record_id{}} | {error, hstreamdb:error()}.
append(Producer, Record) ->
    case append_many(Producer, [Record]) of
        {ok, [Id]} -> {ok, Id};
        {error, _} = Error -> Error
    end.

-spec append_many(reference(), [hstreamdb:record()]) -> {ok, [#record_id{}]} | {error, hstreamdb:error()}.
append_many(Producer, Records) ->
    case submit(Producer, Records) of
        {ok, Reference} -> hstreamdb_reply:await(Reference, infinity);
        {error, _} = Error -> Error
    end.

%% @doc Submits records, and waits until the producer has accepted them.
-spec append_async(reference(), [hstreamdb:record()]) -> {ok, reference()} | {error, hstreamdb:error()}.
append_async(Producer, Records) ->
    case submit(Producer, Records, true) of
        {wait, Admitted, Reference} ->
            %% The producer's options limit this wait.
            case hstreamdb_reply:await(Admitted, infinity) of
                ok -> {ok, Reference};
                {error, _} = Error -> Error
            end;
        Submitted ->
            Submitted
    end.

%% @doc Submits records without waiting for capacity. The reply to the reference has their ids.
-spec submit(reference(), [hstreamdb:record()]) -> {ok, reference()} | {error, hstreamdb:error()}.
submit(Producer, Records) -> submit(Producer, Records, false).

%% Plain records go to the NIF unchanged. Other records are converted first, which raises an error for an invalid one.
submit(Producer, Records, Asks) ->
    case submit_plain(Producer, Records, Asks) of
        not_plain ->
            Converted = lists:map(fun hstreamdb_term:record/1, Records),
            case submit_plain(Producer, Converted, Asks) of
                not_plain -> hstreamdb_nif:append_converted(Producer, Converted, Asks);
                Submitted -> Submitted
            end;
        Submitted ->
            Submitted
    end.

submit_plain(Producer, Records, Asks) ->
    case hstreamdb_nif:append(Producer, Records, Asks) of
        busy -> hstreamdb_nif:append_large(Producer, Records, Asks);
        Submitted -> Submitted
    end.
