%% @private Hands a supervised named producer over from one instance to the next.
%%
%% A new instance skips every number below its stored ones. It must therefore refuse higher numbers while an earlier
%% record may be missing. The table belongs to the application, so this survives the producer's process.
-module(hstreamdb_succession).

-export([create_table/0, key/3, open/4, close/3, forget/1, admit/2, add_missing/2, take_missing/2, is_fenced/1]).
-export_type([key/0]).

%% The name of the process, the stream, and the name of the producer.
-type key() :: {hstreamdb_names:name(), binary(), binary()}.
-type opened() :: {ok, hstreamdb:producer()} | {error, hstreamdb:error()}.

%% The rows are `{{Key, instance}, Producer}' and `{{Key, Sequence}}', for each missing number.
-spec create_table() -> ok.
create_table() ->
    _ = ets:whereis(?MODULE) =:= undefined andalso ets:new(?MODULE, [named_table, public, ordered_set]),
    ok.

%% Returns `none' unless the options name the producer.
-spec key(hstreamdb_names:name(), hstreamdb:text(), hstreamdb:options()) -> key() | none.
key(Name, Stream, Options) ->
    case hstreamdb_core:split_options([name], Options) of
        {[undefined], _} -> none;
        {[Producer], _} -> {Name, hstreamdb_term:text(Stream), hstreamdb_term:text(Producer)}
    end.

%% Closes the instance that a killed process has left, and opens the next one. A fenced instance has no successor,
%% because that would fence the newer one in turn.
-spec open(key() | none, Client :: reference(), fun(() -> opened()), non_neg_integer()) -> opened().
open(none, _Client, Open, _CloseMs) ->
    Open();
open(Key, Client, Open, CloseMs) ->
    _ = [close(Key, Earlier, CloseMs) || {_, Earlier} <- ets:lookup(?MODULE, {Key, instance})],
    case ets:lookup(?MODULE, {Key, instance}) of
        [{_, Fenced}] -> {ok, Fenced};
        [] -> succeed(Key, Client, Open())
    end.

succeed(Key, Client, {ok, Handle}) when is_reference(Handle) ->
    succeed(Key, Client, {ok, #{handle => Handle, codec => undefined, tracing => false}});
succeed(Key, Client, {ok, #{handle := Handle} = Opened}) ->
    Producer = Opened#{succession => Key},
    _ = take_missing(Key, known_stored(Key, Client, hstreamdb_nif:last_sequence(Handle))),
    true = ets:insert(?MODULE, {{Key, instance}, Producer}),
    {ok, Producer};
succeed(_Key, _Client, Error) ->
    Error.

%% Shards store their records independently, so only with one shard does a number vouch for the lower ones.
known_stored(_Key, _Client, undefined) ->
    [];
known_stored({_, Stream, _} = Key, Client, Last) ->
    Lower = missing_below(Key, Last),
    case Lower =/= [] andalso hstreamdb_core:manage(Client, list_shards, [{stream, Stream}], named, #{}) of
        {ok, [_]} -> [Last | Lower];
        _ -> [Last]
    end.

%% Sends the buffered records, and notes those that may be missing.
-spec close(key() | none, hstreamdb:producer(), non_neg_integer()) -> ok.
close(Key, Producer, CloseMs) ->
    Handle = hstreamdb_core:handle(Producer),
    _ = hstreamdb_core:close_producer(Handle, CloseMs),
    case Key =/= none andalso ets:whereis(?MODULE) =/= undefined of
        true ->
            ok = add_missing(Key, hstreamdb_nif:unconfirmed(Handle)),
            _ = is_fenced(hstreamdb_nif:check_running(Handle)) orelse ets:delete(?MODULE, {Key, instance}),
            ok;
        false ->
            ok
    end.

%% Whether a result says that a newer instance has stopped the producer. The core has no error kind for that.
-spec is_fenced(ok | {error, hstreamdb:error()}) -> boolean().
is_fenced({error, #{message := Message}}) -> binary:match(Message, <<"fenced: a newer instance">>) =/= nomatch;
is_fenced(ok) -> false.

%% Discards the missing numbers and the fenced instance.
-spec forget(key() | none) -> ok.
forget(none) ->
    ok;
forget(Key) ->
    true = ets:delete(?MODULE, {Key, instance}),
    _ = take_missing(Key, missing_below(Key, 1 bsl 64)),
    ok.

%% Refuses a call that would pass a missing number.
-spec admit(key() | none, [non_neg_integer()]) -> ok | {error, hstreamdb:error()}.
admit(Key, Sequences) when Key =:= none; Sequences =:= [] ->
    ok;
admit({Name, Stream, _} = Key, Sequences) ->
    case missing_below(Key, lists:max([0 | lists:filter(fun is_integer/1, Sequences)])) -- Sequences of
        [] ->
            ok;
        [Lowest | _] ->
            Text = io_lib:format(
                "append stream \"~ts\": the record with sequence number ~b was not acknowledged, and a higher number would "
                "make it look stored, so this call was not sent; repeat the records from ~b, or give them up with "
                "hstreamdb_producer:reset(~0tp)",
                [Stream, Lowest, Lowest, Name]
            ),
            {error, Error} = hstreamdb_reply:failed(failed_precondition, unicode:characters_to_binary(Text), false),
            {error, Error#{missing_sequence => Lowest}}
    end.

missing_below(Key, Limit) -> missing_below(Key, Limit, ets:next(?MODULE, {Key, -1})).

missing_below(Key, Limit, {Key, Sequence} = Row) when Sequence < Limit ->
    [Sequence | missing_below(Key, Limit, ets:next(?MODULE, Row))];
missing_below(_Key, _Limit, _Row) ->
    [].

-spec add_missing(key() | none, [non_neg_integer()]) -> ok.
add_missing(none, _Sequences) ->
    ok;
add_missing(Key, Sequences) ->
    true = ets:insert(?MODULE, [{{Key, Sequence}} || Sequence <- Sequences, is_integer(Sequence), Sequence >= 0, Sequence < 1 bsl 64]),
    ok.

%% Removes numbers, and returns those that were missing.
-spec take_missing(key() | none, [non_neg_integer()]) -> [non_neg_integer()].
take_missing(none, _Sequences) -> [];
take_missing(Key, Sequences) -> [Sequence || Sequence <- Sequences, ets:take(?MODULE, {Key, Sequence}) =/= []].
