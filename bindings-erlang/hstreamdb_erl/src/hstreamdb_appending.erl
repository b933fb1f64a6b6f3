%% @private Opens producers and submits records to them. It takes native handles.
-module(hstreamdb_appending).

-include("hstreamdb.hrl").

-export([producer/3, append/3, append_many/3, append_many/4, append_async/3, await/2, submit/2]).
-export_type([producer/0]).

%% The numbers of a named producer's records. The list is empty for other producers.
-type sequences() :: [non_neg_integer()].

%% A producer without a codec and without tracing is just its handle.
-type producer() :: reference() | #{handle := reference(), codec := hstreamdb_codec:t() | undefined, tracing := boolean()}.

-spec producer(reference(), hstreamdb:text(), hstreamdb:options()) -> {ok, producer()} | {error, hstreamdb:error()}.
producer(Client, Stream, Options) ->
    {[Codec], Rest} = hstreamdb_core:split_options([codec], Options),
    case {hstreamdb_codec:check(Codec, encode), hstreamdb_nif:is_tracing(Client)} of
        {ok, false} when Codec =:= undefined ->
            open(Client, Stream, Rest);
        {ok, Tracing} ->
            case open(Client, Stream, Rest) of
                {ok, Handle} -> {ok, #{handle => Handle, codec => Codec, tracing => Tracing}};
                {error, _} = Error -> Error
            end;
        {Error, _} ->
            Error
    end.

open(Client, Stream, Options) ->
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

-spec append(producer(), hstreamdb:record(), sequences()) -> {ok, #record_id{}} | {error, hstreamdb:error()}.
append(Producer, Record, Sequences) ->
    case append_many(Producer, [Record], Sequences) of
        {ok, [Id]} -> {ok, Id};
        {error, _} = Error -> Error
    end.

-spec append_many(producer(), [hstreamdb:record()], sequences()) -> {ok, [#record_id{}]} | {error, hstreamdb:error()}.
append_many(Producer, Records, Sequences) -> send(Producer, Records, Sequences, stored).

%% @doc Appends records without a producer.
-spec append_many(reference(), hstreamdb:text(), [hstreamdb:record()], hstreamdb:options()) ->
    {ok, [#record_id{}]} | {error, hstreamdb:error()}.
append_many(Client, Stream, Records, Options) ->
    {[Codec], Rest} = hstreamdb_core:split_options([codec], Options),
    Append = fun(Prepared) -> hstreamdb_core:append_many(Client, Stream, Prepared, Rest) end,
    case hstreamdb_codec:check(Codec, encode) of
        ok -> prepare(Records, Codec, hstreamdb_nif:is_tracing(Client), fun() -> hstreamdb_term:text(Stream) end, Append);
        {error, _} = Error -> Error
    end.

%% @doc Submits records, and waits until the producer has accepted them.
-spec append_async(producer(), [hstreamdb:record()] | hstreamdb:record(), sequences()) ->
    {ok, reference()} | {error, hstreamdb:error()}.
append_async(Producer, Records, Sequences) when is_list(Records) -> send(Producer, Records, Sequences, accepted);
append_async(Producer, Record, Sequences) -> send(Producer, [Record], Sequences, accepted).

%% @doc Waits for a receipt of {@link append_async/3}. The producer does not log an error that this has returned.
-spec await(reference(), timeout()) -> {ok, [#record_id{}]} | {error, hstreamdb:error()}.
await(Receipt, TimeoutMs) ->
    case hstreamdb_reply:await(Receipt, TimeoutMs) of
        {error, _} = Error ->
            _ = hstreamdb_nif:reply_seen(Receipt),
            Error;
        Stored ->
            Stored
    end.

send(Producer, Records, [], Until) ->
    prepare_and_submit(Producer, Records, [], Until);
send(Producer, Records, Sequences, Until) ->
    try
        send_numbered(Producer, Records, Sequences, Until)
    catch
        error:Reason:Stack ->
            stop_if_named(Producer, unicode:characters_to_binary(io_lib:format("~0tP", [Reason, 10]))),
            erlang:raise(error, Reason, Stack)
    end.

%% A single value that the codec refuses fails alone. In a longer list, the valid values are refused with it.
send_numbered(#{codec := Codec} = Producer, [_, _ | _] = Records, Sequences, Until) when Codec =/= undefined ->
    case encode(Codec, Records, []) of
        {ok, Encoded} ->
            prepare_and_submit(Producer#{codec := undefined}, Encoded, Sequences, Until);
        {error, #{message := Message}} = Error ->
            stop_if_named(Producer, Message),
            Error
    end;
send_numbered(Producer, Records, Sequences, Until) ->
    prepare_and_submit(Producer, Records, Sequences, Until).

stop_if_named(#{handle := Handle}, Reason) -> stop_if_named(Handle, Reason);
stop_if_named(Handle, Reason) -> ok = hstreamdb_nif:stop_if_named(Handle, Reason).

prepare_and_submit(#{handle := Handle, codec := Codec, tracing := Tracing}, Records, Sequences, Until) ->
    Stream = fun() -> hstreamdb_nif:producer_stream(Handle) end,
    prepare(Records, Codec, Tracing, Stream, fun(Prepared) -> submit_and_wait(Handle, Prepared, Sequences, Until) end);
prepare_and_submit(Handle, Records, Sequences, Until) ->
    case erlang:module_loaded(telemetry) of
        false -> submit_and_wait(Handle, Records, Sequences, Until);
        true -> prepare_and_submit(#{handle => Handle, codec => undefined, tracing => false}, Records, Sequences, Until)
    end.

%% Encodes the values, adds the trace context, and calls `Append' with the result.
prepare(Records, undefined, false, Stream, Append) ->
    case erlang:module_loaded(telemetry) of
        true -> hstreamdb_telemetry:span(send, #{stream => Stream()}, Records, fun() -> Append(Records) end);
        false -> Append(Records)
    end;
prepare(Records, undefined, true, Stream, Append) ->
    prepare(hstreamdb_trace_context:inject(Records), undefined, false, Stream, Append);
prepare(Records, Codec, Tracing, Stream, Append) ->
    case encode(Codec, Records, []) of
        {ok, Encoded} -> prepare(Encoded, undefined, Tracing, Stream, Append);
        {error, _} = Error -> Error
    end.

encode(Codec, [Record | Records], Encoded) when tuple_size(Record) =:= 2; tuple_size(Record) =:= 3 ->
    case hstreamdb_codec:encode(Codec, element(2, Record)) of
        {ok, Payload} -> encode(Codec, Records, [setelement(2, Record, Payload) | Encoded]);
        {error, _} = Error -> Error
    end;
%% A received record is forwarded as it is.
encode(Codec, [Received | Records], Encoded) ->
    encode(Codec, Records, [Received | Encoded]);
encode(_Codec, [], Encoded) ->
    {ok, lists:reverse(Encoded)}.

submit_and_wait(Producer, Records, Sequences, stored) ->
    case submit(Producer, Records, Sequences, false) of
        {ok, Reference} -> hstreamdb_reply:await(Reference, infinity);
        {error, _} = Error -> Error
    end;
submit_and_wait(Producer, Records, Sequences, accepted) ->
    case submit(Producer, Records, Sequences, true) of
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
submit(Producer, Records) -> submit(Producer, Records, [], false).

%% Plain records go to the NIF unchanged. Other records are converted first, which raises an error for an invalid one.
submit(Producer, Records, [], Asks) ->
    case submit_plain(Producer, Records, Asks) of
        not_plain ->
            Converted = lists:map(fun hstreamdb_term:record/1, Records),
            case submit_plain(Producer, Converted, Asks) of
                not_plain -> hstreamdb_nif:append_converted(Producer, Converted, [], Asks);
                Submitted -> Submitted
            end;
        Submitted ->
            Submitted
    end;
submit(Producer, Records, Sequences, Asks) ->
    hstreamdb_nif:append_converted(Producer, lists:map(fun hstreamdb_term:record/1, Records), Sequences, Asks).

submit_plain(Producer, Records, Asks) ->
    case hstreamdb_nif:append(Producer, Records, Asks) of
        busy -> hstreamdb_nif:append_large(Producer, Records, Asks);
        Submitted -> Submitted
    end.
