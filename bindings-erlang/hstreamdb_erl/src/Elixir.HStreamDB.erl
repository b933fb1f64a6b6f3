%% @doc The client in Elixir's terms, as `HStreamDB'. Options are keyword lists, and results have `nil', `DateTime' and
%% `Decimal'.
%%
%% ```
%% {:ok, client} = HStreamDB.connect("hstream://127.0.0.1:6570")
%% {:ok, _id} = HStreamDB.append(client, "orders", %{item: "pears"}, key: 7)
%% '''
%%
%% Each function converts its arguments, and calls the one of the same name in {@link hstreamdb}. The other functions of
%% that module take the same client, and also return Elixir's terms.
-module('Elixir.HStreamDB').

-include("hstreamdb.hrl").

-export([connect/1, connect/2, child_spec/1, close/1]).
-export([create_stream/2, create_stream/3, create_subscription/3, create_subscription/4, create_queue/2, create_queue/3]).
-export([append/2, append/3, append/4, append_many/2, append_many/3, append_many/4, producer/2, producer/3, close_producer/1]).
-export([stream_reader/2, stream_reader/3, records/1, value/1, 'value!'/1, execute/2, execute/3, execute/4]).

-type options() :: [{atom(), term()}].
-type result(Value) :: {ok, Value} | {error, hstreamdb:error()}.
-type key() :: hstreamdb:key() | integer() | nil.
-type record() :: hstreamdb:payload() | {key(), hstreamdb:payload()} | {key(), hstreamdb:payload(), map()} | hstreamdb:received().

%% @equiv connect(Url, [])
-spec connect(binary()) -> result(hstreamdb:client()).
connect(Url) -> connect(Url, []).

%% @doc Connects to a server.
-spec connect(binary(), options()) -> result(hstreamdb:client()).
connect(Url, Options) -> hstreamdb:connect(Url, in_elixir(Options)).

%% @doc Supervises a client, as in `{HStreamDB, name: :db, url: url}'. It takes the options of {@link hstreamdb_connection}.
-spec child_spec(options()) -> supervisor:child_spec().
child_spec(Given) ->
    Options = hstreamdb_options:to_map(Given),
    hstreamdb_connection:child_spec(Options#{options => in_elixir(maps:get(options, Options, []))}).

in_elixir(Options) -> maps:put(native, elixir, hstreamdb_options:to_map(Options)).

%% @doc Closes a client.
-spec close(hstreamdb:client()) -> ok | {error, hstreamdb:error()}.
close(Client) -> hstreamdb:close(Client).

%% @equiv create_stream(Client, Stream, [])
-spec create_stream(hstreamdb:client(), binary()) -> ok | {error, hstreamdb:error()}.
create_stream(Client, Stream) -> create_stream(Client, Stream, []).

%% @doc Creates a stream, unless it exists.
-spec create_stream(hstreamdb:client(), binary(), options()) -> ok | {error, hstreamdb:error()}.
create_stream(Client, Stream, Options) -> hstreamdb:create_stream(Client, Stream, Options).

%% @equiv create_subscription(Client, Subscription, Stream, [])
-spec create_subscription(hstreamdb:client(), binary(), binary()) -> ok | {error, hstreamdb:error()}.
create_subscription(Client, Subscription, Stream) -> create_subscription(Client, Subscription, Stream, []).

%% @doc Creates a subscription, unless it exists.
-spec create_subscription(hstreamdb:client(), binary(), binary(), options()) -> ok | {error, hstreamdb:error()}.
create_subscription(Client, Subscription, Stream, Options) -> hstreamdb:create_subscription(Client, Subscription, Stream, Options).

%% @equiv create_queue(Client, Queue, [])
-spec create_queue(hstreamdb:client(), binary()) -> result(map()).
create_queue(Client, Queue) -> create_queue(Client, Queue, []).

%% @doc Creates a job queue, unless it exists.
-spec create_queue(hstreamdb:client(), binary(), options()) -> result(map()).
create_queue(Client, Queue, Options) -> hstreamdb:create_queue(Client, Queue, Options).

%% @equiv append(Producer, Payload, [])
-spec append(hstreamdb:producer(), hstreamdb:payload()) -> result(#record_id{}).
append(Producer, Payload) -> append(Producer, Payload, []).

%% @doc Appends one record: `append(client, stream, payload)', or `append(producer, payload, options)'.
-spec append(hstreamdb:client() | hstreamdb:producer(), term(), term()) -> result(#record_id{}).
append(Target, StreamOrPayload, Last) ->
    case is_options(Last) of
        true ->
            Options = hstreamdb_options:to_map(Last),
            hstreamdb:append(Target, key(maps:get(key, Options, nil)), StreamOrPayload, maps:remove(key, Options));
        false ->
            hstreamdb:append(Target, StreamOrPayload, Last)
    end.

%% @doc Appends one record. The option `key' can also be an integer.
-spec append(hstreamdb:client(), binary(), hstreamdb:payload(), options()) -> result(#record_id{}).
append(Client, Stream, Payload, Given) ->
    Options = hstreamdb_options:to_map(Given),
    hstreamdb:append(Client, Stream, Payload, Options#{key => key(maps:get(key, Options, nil))}).

%% @equiv append_many(Producer, Records, [])
-spec append_many(hstreamdb:producer(), [record()]) -> result([#record_id{}]).
append_many(Producer, Records) -> append_many(Producer, Records, []).

%% @doc Appends records: `append_many(client, stream, records)', or `append_many(producer, records, options)'.
-spec append_many(hstreamdb:client() | hstreamdb:producer(), binary() | [record()], [record()] | options()) -> result([#record_id{}]).
append_many(Producer, Records, Options) when is_list(Records) -> hstreamdb:append_many(Producer, lists:map(fun record/1, Records), Options);
append_many(Client, Stream, Records) -> append_many(Client, Stream, Records, []).

%% @doc Appends records. Each is a payload, `{key, payload}' or `{key, payload, attributes}'.
-spec append_many(hstreamdb:client(), binary(), [record()], options()) -> result([#record_id{}]).
append_many(Client, Stream, Records, Options) -> hstreamdb:append_many(Client, Stream, lists:map(fun record/1, Records), Options).

is_options(Term) -> Term =:= [] orelse hstreamdb_options:is_keyword(Term).

record({Key, Payload}) -> {key(Key), Payload};
record({Key, Payload, Attributes}) -> {key(Key), Payload, Attributes};
record(#{id := #record_id{}, kind := _, payload := _} = Received) -> Received;
record(Payload) -> {<<>>, Payload}.

key(nil) -> <<>>;
key(Number) when is_integer(Number) -> integer_to_binary(Number);
key(Key) -> Key.

%% @equiv producer(Client, Stream, [])
-spec producer(hstreamdb:client(), binary()) -> result(hstreamdb:producer()).
producer(Client, Stream) -> producer(Client, Stream, []).

%% @doc Opens a producer, which appends in batches.
-spec producer(hstreamdb:client(), binary(), options()) -> result(hstreamdb:producer()).
producer(Client, Stream, Options) -> hstreamdb:producer(Client, Stream, Options).

%% @doc Waits for the pending records of a producer, and closes it.
-spec close_producer(hstreamdb:producer()) -> result(map()).
close_producer(Producer) -> hstreamdb:close_producer(Producer).

%% @equiv stream_reader(Client, Stream, [])
-spec stream_reader(hstreamdb:client(), binary()) -> result(hstreamdb:reader()).
stream_reader(Client, Stream) -> stream_reader(Client, Stream, []).

%% @doc Opens a reader of all shards.
-spec stream_reader(hstreamdb:client(), binary(), options()) -> result(hstreamdb:reader()).
stream_reader(Client, Stream, Options) -> hstreamdb:stream_reader(Client, Stream, Options).

%% @doc Returns the records of a reader as an enumerable.
-spec records(hstreamdb:reader()) -> hstreamdb_reading:enumerable().
records(Reader) -> hstreamdb:records(Reader).

%% @doc Returns the value of a record: a map, or the result of its codec. A raw record must be a JSON object.
-spec value(hstreamdb:received()) -> result(term()).
value(Record) -> hstreamdb:value(Record).

%% @doc Like {@link value/1}, but raises the error.
-spec 'value!'(hstreamdb:received()) -> term().
'value!'(Record) ->
    case value(Record) of
        {ok, Value} -> Value;
        {error, Error} -> error(Error)
    end.

%% @equiv execute(Client, Sql, [])
-spec execute(hstreamdb:client(), binary()) -> result(map()).
execute(Client, Sql) -> execute(Client, Sql, []).

%% @equiv execute(Client, Sql, Parameters, [])
-spec execute(hstreamdb:client(), binary(), list() | map()) -> result(map()).
execute(Client, Sql, Parameters) -> execute(Client, Sql, Parameters, []).

%% @doc Runs a SQL statement.
-spec execute(hstreamdb:client(), binary(), list() | map(), options()) -> result(map()).
execute(Client, Sql, Parameters, Options) -> hstreamdb:execute(Client, Sql, Parameters, Options).
