%% @private Opens producers and submits records to them. It takes native handles.
-module(hstreamdb_appending).

-include("hstreamdb.hrl").

-export([producer/3, append/3, append/4, append_many/3, append_many/5, append_async/3, await/2, submit/2, is_records/1]).
-export_type([producer/0]).

-type call() :: hstreamdb_append_options:t().

%% A producer without a codec and without tracing is just its handle.
-type producer() ::
    reference()
    | #{handle := reference(), codec := hstreamdb_codec:t() | undefined, tracing := boolean(), succession => hstreamdb_succession:key()}.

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
            hstreamdb_listener:events(producer, Report, hstreamdb_absent:atom(Client)),
            undefined
        )
    ).

%% @doc Appends one record with the result of {@link hstreamdb_append_options:single/1}. The second argument is the stream
%% for a client, and the key for a producer.
-spec append(producer() | hstreamdb_client:t(), hstreamdb:key(), hstreamdb:payload(), {term(), call(), map()} | none) ->
    {ok, #record_id{}} | {error, hstreamdb:error()}.
append(Target, StreamOrKey, Payload, Options) ->
    Handle = hstreamdb_core:handle(Target),
    case {hstreamdb_nif:is_client(Handle), Options} of
        {false, none} ->
            warn_of_options_as_payload(Payload),
            append(Target, {StreamOrKey, Payload}, #{});
        {false, {Attributes, Call, Others}} ->
            {[Sequence], Rest} = hstreamdb_core:split_options([sequence], Others),
            case hstreamdb_append_options:check(single, producer, Rest) of
                ok -> append(Target, record(StreamOrKey, Payload, Attributes), Call#{sequences => [Sequence || Sequence =/= undefined]});
                {error, _} = Error -> Error
            end;
        {true, none} ->
            append(Target, StreamOrKey, Payload, {undefined, #{}, #{}});
        {true, {Attributes, Call, Others}} ->
            {[Key], Rest} = hstreamdb_core:split_options([key], Others),
            only(append_direct(single, Handle, StreamOrKey, [direct_record(Key, Payload, Attributes)], Rest, Call))
    end.

%% `append(Producer, Payload, #{key => Key})' has the types of `append(Producer, Key, Payload)'.
warn_of_options_as_payload(Payload) ->
    Text = "append(Producer, Key, Payload) stores its third argument, which looks like options; the key comes second, and options fourth",
    case hstreamdb_append_options:looks_like_options(Payload) of
        true -> hstreamdb_once:warn(options_as_payload, Text, []);
        false -> ok
    end.

record(Key, Payload, undefined) -> {Key, Payload};
record(Key, Payload, Attributes) -> {Key, Payload, Attributes}.

direct_record(Key, #{id := #record_id{}, kind := _, payload := _} = Received, Attributes) ->
    maps:merge(Received, maps:filter(fun(_Name, Value) -> Value =/= undefined end, #{key => Key, attributes => Attributes}));
direct_record(Key, Payload, Attributes) ->
    record(Key, Payload, Attributes).

-spec append(producer(), hstreamdb:record(), call()) -> {ok, #record_id{}} | {error, hstreamdb:error()}.
append(Producer, Record, Call) -> only(append_many(Producer, [Record], Call)).

only({ok, [Id]}) -> {ok, Id};
only({error, _} = Error) -> Error.

-spec append_many(producer(), [hstreamdb:record()], call()) -> {ok, [#record_id{}]} | {error, hstreamdb:error()}.
append_many(Producer, Records, Call) -> send(Producer, Records, Call, stored).

%% @doc Appends records without a producer.
-spec append_many(reference(), hstreamdb:text(), [hstreamdb:record()], hstreamdb:options(), call()) ->
    {ok, [#record_id{}]} | {error, hstreamdb:error()}.
append_many(Client, Stream, Records, Options, Call) -> append_direct(bulk, Client, Stream, Records, Options, Call).

append_direct(Form, Client, Stream, Records, Options, Call) ->
    {[Codec], Rest} = hstreamdb_core:split_options([codec], Options),
    Append = fun
        ({ok, Prepared}) -> hstreamdb_core:append_many(Client, Stream, Prepared, Rest, Call);
        ({error, _} = Error) -> Error
    end,
    case {hstreamdb_append_options:check(Form, client, Rest), hstreamdb_codec:check(Codec, encode)} of
        {ok, ok} -> prepare(Records, Codec, hstreamdb_nif:is_tracing(Client), fun() -> hstreamdb_term:text(Stream) end, Append);
        {ok, Error} -> Error;
        {Error, _} -> Error
    end.

%% @doc Submits records, and waits until the producer has accepted them.
-spec append_async(producer(), [hstreamdb:record()] | hstreamdb:record(), call()) ->
    {ok, reference()} | {error, hstreamdb:error()}.
append_async(Producer, Records, Call) when is_list(Records) -> send(Producer, Records, Call, accepted);
append_async(Producer, Record, Call) -> send(Producer, [Record], Call, accepted).

%% @doc Tells a list of records from the name of a stream.
-spec is_records(term()) -> boolean().
is_records([Record | _]) -> is_tuple(Record) orelse is_map(Record);
is_records(Other) -> Other =:= [].

%% @doc Waits for a receipt of {@link append_async/3}. The producer does not log an error that this has returned.
-spec await(reference(), timeout()) -> {ok, [#record_id{}]} | {error, hstreamdb:error()}.
await(Receipt, TimeoutMs) ->
    case hstreamdb_reply:await(Receipt, TimeoutMs) of
        {error, _} = Error ->
            _ = hstreamdb_nif:reply_seen(Receipt),
            hstreamdb_absent:in_error(Receipt, Error);
        Stored ->
            Stored
    end.

send(Handle, Records, Call, Until) when is_reference(Handle) ->
    send(#{handle => Handle, codec => undefined, tracing => false}, Records, Call, Until);
send(Producer, Records, Call, Until) ->
    Key = maps:get(succession, Producer, none),
    case hstreamdb_succession:admit(Key, maps:get(sequences, Call, [])) of
        ok -> send(Producer, Key, Records, Call, Until);
        {error, _} = Error -> Error
    end.

send(#{handle := Handle, codec := Codec, tracing := Tracing} = Producer, Key, Records, Call, Until) ->
    Sequences = maps:get(sequences, Call, []),
    Stream = fun() -> hstreamdb_nif:producer_stream(Handle) end,
    Append = fun
        ({ok, Prepared}) -> submit_and_wait(Handle, Prepared, {Key, Sequences}, Call, Until);
        ({error, _} = Error) -> Error
    end,
    try prepare(Records, Codec, Tracing, Stream, Append) of
        {error, #{kind := invalid_argument, message := Message}} = Error when Sequences =/= [] ->
            ok = refused(Producer, Records, Sequences, Message),
            Error;
        Result ->
            Result
    catch
        error:Reason:Stack when Sequences =/= [] ->
            Text = unicode:characters_to_binary(io_lib:format("~0tP", [Reason, 10])),
            ok = refused(Producer, Records, Sequences, Text),
            ok = hstreamdb_nif:stop_if_named(Handle, Text),
            erlang:raise(error, Reason, Stack)
    end.

%% A single value that cannot be encoded fails alone. In a longer list, the valid values are refused with it.
refused(#{handle := Handle, codec := Codec} = Producer, Records, Sequences, Reason) when length(Records) =:= length(Sequences) ->
    Key = maps:get(succession, Producer, none),
    case lists:partition(fun({Record, _}) -> is_encodable(Codec, Record) end, lists:zip(Records, Sequences)) of
        {_Valid, []} ->
            ok;
        {Valid, Invalid} ->
            _ = hstreamdb_succession:take_missing(Key, [Sequence || {_, Sequence} <- Invalid]),
            ok = hstreamdb_succession:add_missing(Key, [Sequence || {_, Sequence} <- Valid]),
            _ = length(Sequences) > 1 andalso hstreamdb_nif:stop_if_named(Handle, Reason),
            ok
    end;
refused(#{handle := Handle}, _Records, _Sequences, Reason) ->
    hstreamdb_nif:stop_if_named(Handle, Reason).

is_encodable(Codec, Record) ->
    try
        {ok, [Encoded]} = hstreamdb_codec:encode_records(Codec, [Record]),
        case element(2, hstreamdb_term:record(Encoded)) of
            Fields when is_map(Fields) -> element(1, hstreamdb_hrecord:encode(Fields)) =:= ok;
            {json, Text} -> element(1, hstreamdb_reply:call(hstreamdb_nif:payload_row(Text, false))) =:= ok;
            _ -> true
        end
    catch
        error:_ -> false
    end.

%% Encodes the values, adds the trace context, and calls `Append' with the result. This follows the event `start', so
%% that the records get a span that a handler of the event has started.
prepare(Records, Codec, Tracing, Stream, Append) ->
    case erlang:module_loaded(telemetry) of
        true ->
            Send = fun() ->
                Prepared = prepare(Records, Codec, Tracing),
                {Append(Prepared), [Record || {ok, [Record]} <- [Prepared]]}
            end,
            hstreamdb_telemetry:send(Stream(), Records, Tracing, Send);
        false ->
            Append(prepare(Records, Codec, Tracing))
    end.

prepare(Records, Codec, Tracing) ->
    case hstreamdb_codec:encode_records(Codec, Records) of
        {ok, Encoded} when Tracing -> {ok, hstreamdb_trace_context:inject(Encoded)};
        Result -> Result
    end.

submit_and_wait(Producer, Records, {Key, Sequences}, Call, Until) ->
    Annotations = hstreamdb_append_options:annotations(Call, Records),
    %% The producer keeps track of the numbers that it accepts.
    Repeated = hstreamdb_succession:take_missing(Key, Sequences),
    Submitted = submit(Producer, Records, Sequences, Annotations, Until =:= accepted),
    _ = element(1, Submitted) =:= error andalso hstreamdb_succession:add_missing(Key, Repeated),
    case Submitted of
        {ok, Reference} when Until =:= stored ->
            await_or_withdraw(Reference, Reference, Call);
        {wait, Admitted, Reference} ->
            %% The producer's options also limit this wait.
            case await_or_withdraw(Admitted, Reference, Call) of
                ok -> {ok, Reference};
                {error, _} = Error -> Error
            end;
        _ ->
            Submitted
    end.

await_or_withdraw(Awaited, Receipt, #{deadline := _} = Call) ->
    Withdraw = fun() ->
        case hstreamdb_nif:withdraw(Receipt) of
            true -> hstreamdb_reply:failed(timeout, <<"the append timed out before it was sent, and was withdrawn">>, false);
            false -> hstreamdb_reply:failed(timeout, <<"the append timed out after it was sent, and may still be stored">>, true)
        end
    end,
    hstreamdb_reply:await(Awaited, hstreamdb_append_options:time_left(Call, infinity), Withdraw);
await_or_withdraw(Awaited, _Receipt, _Call) ->
    hstreamdb_reply:await(Awaited, infinity).

%% @doc Submits records without waiting for capacity. The reply to the reference has their ids.
-spec submit(reference(), [hstreamdb:record()]) -> {ok, reference()} | {error, hstreamdb:error()}.
submit(Producer, Records) -> submit(Producer, Records, [], none, false).

%% Plain records go to the NIF unchanged. Other records are converted first, which raises an error for an invalid one.
submit(Producer, Records, [], none, Asks) ->
    case submit_plain(Producer, Records, Asks) of
        not_plain ->
            Converted = lists:map(fun hstreamdb_term:record/1, Records),
            case submit_plain(Producer, Converted, Asks) of
                not_plain -> hstreamdb_nif:append_converted(Producer, Converted, [], none, Asks);
                Submitted -> Submitted
            end;
        Submitted ->
            Submitted
    end;
submit(Producer, Records, Sequences, Annotations, Asks) ->
    hstreamdb_nif:append_converted(Producer, lists:map(fun hstreamdb_term:record/1, Records), Sequences, Annotations, Asks).

submit_plain(Producer, Records, Asks) ->
    case hstreamdb_nif:append(Producer, Records, Asks) of
        busy -> hstreamdb_nif:append_large(Producer, Records, Asks);
        Submitted -> Submitted
    end.
