%% @doc The client API of the upstream `hstreamdb_erl' 0.5, for existing programs.
%%
%% It has the same functions, options and results. The functions of {@link hstreamdb} accept its clients too.
-module(hstreamdb_client).

-include("hstreamdb.hrl").

-export([
    start/1,
    start/2,
    create/1,
    create/2,
    connect/1,
    connect/3,
    connect/4,
    reconnect/1,
    stop/1,
    name/1,
    options/1,
    metadata/1,
    echo/1,
    create_stream/5,
    delete_stream/2,
    delete_stream/4,
    list_shards/2,
    lookup_shard/2,
    lookup_resource/3,
    lookup_key/2,
    append/2,
    append/3,
    trim/3,
    trim/4,
    read_key_gstream/1,
    fold_key_read_gstream/6
]).
-export([error_reason/1, id_to_map/1, id_from_map/1, hrecord/1, offset/1, core_options/1, to_map/1]).
-export_type([t/0, name/0, options/0, stream/0, hrecord/0, hrecord_id/0, limits/0, fold/0]).

%% `handle' is set once the client is connected. Passwords and other options that may hold secrets are hidden, so the
%% map is safe to print. {@link options/1} and {@link metadata/1} return them.
-type t() :: #{name := name(), options := options(), handle => reference()}.
-type name() :: atom() | string() | binary().
%% `url', `rpc_options', `host_mapping', `grpc_timeout', `metadata', `username', `password' and `reap_channel'.
-type options() :: #{url := hstreamdb:text(), atom() => term()}.
-type stream() :: binary() | string().
-type hrecord_id() :: #{shardId := integer(), batchId := integer(), batchIndex := integer()}.
-type hrecord() :: #{header := map(), payload := binary(), recordId => hrecord_id()}.
-type limits() :: #{from => map(), until => map(), atom() => term()}.
-type fold() :: fun((hrecord() | eos, Acc :: term()) -> Acc :: term()).

%% Options without secrets. A password in a URL is refused when the client connects.
-define(SHOWN, [url, username, host_mapping, grpc_timeout, reap_channel]).
%% The upstream client's default request timeout.
-define(GRPC_TIMEOUT_MS, 5000).
-define(CLOSE_MS, 30000).
-define(READ_MS, 60000).

%% @doc Like {@link start/2}, with a generated name.
-spec start(options()) -> {ok, t()} | {error, term()}.
start(Options) -> connected(create(Options)).

%% @doc Connects a client. It stops when the calling process exits, unless `reap_channel' is `false'.
-spec start(name(), options()) -> {ok, t()} | {error, term()}.
start(Name, Options) -> connected(create(Name, Options)).

connected({ok, #{name := Name, options := Options} = Client}) ->
    case open(Options) of
        {ok, Handle} ->
            %% The client ends with the process that started it, unless `reap_channel' is false.
            Owner =
                case maps:get(reap_channel, Options, true) of
                    true -> self();
                    false -> whereis(hstreamdb_names)
                end,
            ok = hstreamdb_names:keep({?MODULE, Name}, Owner, Handle),
            {ok, Client#{handle => Handle}};
        {error, Error} ->
            {error, error_reason(Error)}
    end;
connected({error, _} = Error) ->
    Error.

open(Options) ->
    {Url, Core} = core_options(Options),
    hstreamdb_core:connect(Url, Core).

%% @doc Like {@link create/2}, with a generated name.
-spec create(options()) -> {ok, t()} | {error, term()}.
create(Options) -> create("hstreamdb-client-" ++ integer_to_list(erlang:unique_integer([positive])), Options).

%% @doc Returns a client that is not connected yet. Connect it with {@link connect/1}.
-spec create(name(), options()) -> {ok, t()} | {error, term()}.
create(Name, #{url := _} = Options) -> {ok, #{name => Name, options => hidden(Options)}};
create(_Name, Options) -> {error, {no_url, hidden(Options)}}.

hidden(Options) -> maps:map(fun hidden/2, Options).

hidden(url, Url) ->
    case lists:member($@, unicode:characters_to_list(Url)) of
        true -> hstreamdb_secret:hide(Url);
        false -> Url
    end;
hidden(Name, Value) ->
    case lists:member(Name, ?SHOWN) of
        true -> Value;
        false -> hstreamdb_secret:hide(Value)
    end.

shown(Options) -> maps:map(fun(_Name, Value) -> hstreamdb_secret:show(Value) end, Options).

%% @doc Connects a client from {@link create/2}.
-spec connect(t()) -> ok | {error, term()}.
connect(#{name := Name, options := Options}) ->
    case start(Name, Options) of
        {ok, _} -> ok;
        {error, _} = Error -> Error
    end.

%% @equiv connect(Client, Host, Port, #{})
-spec connect(t(), hstreamdb:text(), inet:port_number()) -> {ok, t()} | {error, term()}.
connect(Client, Host, Port) -> connect(Client, Host, Port, #{}).

%% @doc Starts a client with another seed node. This is rarely needed, because a client discovers all nodes itself.
-spec connect(t(), hstreamdb:text(), inet:port_number(), map()) -> {ok, t()} | {error, term()}.
connect(Client, Host, Port, RpcOptions) ->
    #{url := Url} = Options = options(Client),
    [Scheme | _] = string:split(unicode:characters_to_list(Url), "://"),
    Other = io_lib:format("~ts://~ts:~b", [Scheme, Host, Port]),
    Merged = maps:merge(maps:get(rpc_options, Options, #{}), RpcOptions),
    start(Options#{url := unicode:characters_to_binary(Other), rpc_options => Merged}).

%% @doc Opens new connections for later calls. This is rarely needed, because a client reconnects by itself.
-spec reconnect(t()) -> ok | {error, term()}.
reconnect(Client) -> result(manage(Client, reconnect, [], #{})).

%% @doc Closes a client, and waits at most 30 s for that. It also returns `ok' if the client is not running.
-spec stop(t() | name()) -> ok.
stop(Client) ->
    case find(Client) of
        {ok, Name, Handle} ->
            ok = hstreamdb_names:forget({?MODULE, Name}),
            _ = hstreamdb_core:close(Handle, ?CLOSE_MS),
            ok;
        error ->
            ok
    end.

find(#{name := Name, handle := Handle}) -> {ok, Name, Handle};
find(#{name := Name}) -> find(Name);
find(Name) ->
    case hstreamdb_names:find({?MODULE, Name}) of
        {ok, Handle} -> {ok, Name, Handle};
        error -> error
    end.

%% As in the upstream client, a client that is not running raises `badarg'.
handle(Client) ->
    case find(Client) of
        {ok, _, Handle} -> Handle;
        error -> error(badarg)
    end.

%% The upstream client's calls fail promptly without a server.
prompt_handle(Client) -> hstreamdb_nif:upstream_client(handle(Client)).

%% @doc Returns the client's name.
-spec name(t()) -> name().
name(#{name := Name}) -> Name.

%% @doc Returns the client's options, including its password.
-spec options(t()) -> options().
options(#{options := Options}) -> shown(Options).

%% @doc Returns the option `metadata', or an empty map.
-spec metadata(t()) -> map().
metadata(Client) -> maps:get(metadata, options(Client), #{}).

%% @doc Checks that a node responds.
-spec echo(t()) -> ok | {error, term()}.
echo(Client) ->
    case manage(Client, echo, [{message, <<"ping">>}], #{}) of
        {ok, _} -> ok;
        {error, Error} -> {error, error_reason(Error)}
    end.

%% @doc Creates a stream, and fails if it exists. With `Replicas' of 1, the server chooses the number of replicas.
-spec create_stream(t(), stream(), pos_integer(), non_neg_integer(), pos_integer()) -> ok | {error, term()}.
create_stream(Client, Name, Replicas, BacklogSecs, Shards) ->
    Options = #{backlog_duration_secs => BacklogSecs, shard_count => Shards, if_not_exists => false},
    %% 1 is also the usual default, so it is treated as unspecified.
    Replication =
        case Replicas of
            1 -> #{};
            _ -> #{replication_factor => Replicas}
        end,
    Arguments = [{name, hstreamdb_term:text(Name)}],
    case hstreamdb_core:manage(prompt_handle(Client), create_stream, Arguments, options, maps:merge(Options, Replication)) of
        {ok, _} -> ok;
        {error, _} = Error -> result(Error)
    end.

%% @equiv delete_stream(Client, Name, true, true)
-spec delete_stream(t(), stream()) -> ok | {error, term()}.
delete_stream(Client, Name) -> delete_stream(Client, Name, true, true).

%% @doc Deletes a stream. `Force' is needed if it has subscriptions.
-spec delete_stream(t(), stream(), boolean(), boolean()) -> ok | {error, term()}.
delete_stream(Client, Name, IgnoreMissing, Force) ->
    Options = #{ignore_missing => IgnoreMissing, force => Force},
    result(manage(Client, delete_stream, [{name, hstreamdb_term:text(Name)}], Options)).

%% @doc Returns the shards of a stream, each with its range of key hashes.
-spec list_shards(t(), stream()) -> {ok, [map()]} | {error, term()}.
list_shards(Client, Stream) ->
    Shard = fun(#{id := Id, start := Start, 'end' := End}) ->
        #{
            shardId => Id,
            streamName => hstreamdb_term:text(Stream),
            startHashRangeKey => integer_to_binary(Start),
            endHashRangeKey => integer_to_binary(End)
        }
    end,
    Listed = manage(Client, list_shards, [{stream, hstreamdb_term:text(Stream)}], #{}),
    result(Listed, fun(Shards) -> lists:map(Shard, Shards) end).

%% @doc Returns the host and port of the node that owns a shard.
-spec lookup_shard(t(), integer()) -> {ok, {binary(), inet:port_number()}} | {error, term()}.
lookup_shard(Client, ShardId) -> result(manage(Client, lookup_shard, [{shard_id, ShardId}], #{}), fun address/1).

%% @doc Returns the node that owns a resource. `Type' is the protocol's number, from 0 for a stream to 6 for a view.
-spec lookup_resource(t(), 0..6, stream()) -> {ok, {binary(), inet:port_number()}} | {error, term()}.
lookup_resource(Client, Type, Id) ->
    Kind = lists:nth(Type + 1, [stream, subscription, shard, shard_reader, connector, query, view]),
    Arguments = [{kind, hstreamdb_term:text(Kind)}, {id, hstreamdb_term:text(Id)}],
    result(manage(Client, lookup_resource, Arguments, #{}), fun address/1).

%% @doc Returns the host and port of the node that owns a key.
-spec lookup_key(t(), stream()) -> {ok, {binary(), inet:port_number()}} | {error, term()}.
lookup_key(Client, Key) -> result(manage(Client, lookup_key, [{key, hstreamdb_term:text(Key)}], #{}), fun address/1).

address(#{address := Address}) ->
    [Host, Port] = string:split(Address, ":", trailing),
    {Host, binary_to_integer(Port)}.

%% @equiv append(Client, Request, #{})
-spec append(t(), map()) -> {ok, #{recordIds := [hrecord_id()]}} | {error, term()}.
append(Client, Request) -> append(Client, Request, #{}).

%% @doc Appends `records' to `stream_name'. The keys select the shards; `shard_id' is ignored.
%%
%% This call is for programs of the upstream client. New programs use {@link hstreamdb:append_many/2}.
-spec append(t(), map(), map()) -> {ok, #{recordIds := [hrecord_id()]}} | {error, term()}.
append(Client, #{stream_name := Stream, records := Records} = Request, _Options) ->
    Keyed = [{maps:get(key, Header, <<>>), Record} || #{header := Header} = Record <- Records],
    Compression = #{compression => maps:get(compression_type, Request, none)},
    Appended = hstreamdb_core:append_many(prompt_handle(Client), Stream, Keyed, Compression, #{}),
    result(Appended, fun(Ids) -> #{recordIds => lists:map(fun id_to_map/1, Ids)} end).

%% @doc Like {@link trim/4}, with a timeout of 5 s.
-spec trim(t(), stream(), [hrecord_id()]) -> {ok, #{integer() => binary()}} | {error, term()}.
trim(Client, Stream, Ids) -> trim(Client, Stream, Ids, ?GRPC_TIMEOUT_MS).

%% @doc Trims each shard before the oldest of its records in `Ids', and returns that id for each shard.
-spec trim(t(), stream(), [hrecord_id()], pos_integer()) -> {ok, #{integer() => binary()}} | {error, term()}.
trim(Client, Stream, Ids, TimeoutMs) ->
    Arguments = [{stream, hstreamdb_term:text(Stream)}, {ids, lists:map(fun id_from_map/1, Ids)}],
    Points = manage(Client, trim_shards, Arguments, #{total_timeout_ms => TimeoutMs}),
    Point = fun(#record_id{shard_id = Shard} = Id) -> {Shard, hstreamdb_term:id_to_binary(Id)} end,
    result(Points, fun(Found) -> maps:from_list(lists:map(Point, Found)) end).

%% @doc Returns the handle for {@link fold_key_read_gstream/6}. It opens nothing yet.
-spec read_key_gstream(t()) -> {ok, t()} | {error, term()}.
read_key_gstream(Client) ->
    _ = handle(Client),
    {ok, Client}.

%% @doc Folds `Fun' over the records of a key between the limits, at most `readRecordCount', and calls it with `eos' at
%% the end.
%%
%% This call is for programs of the upstream client. New programs use {@link hstreamdb:stream_reader/3}, or
%% {@link hstreamdb:key_reader/4} for one key.
-spec fold_key_read_gstream(t(), stream(), stream(), limits(), fold(), term()) -> {ok, term()} | {error, term()}.
fold_key_read_gstream(Client, Stream, Key, Limits, Fun, Acc) ->
    Bounds = maps:from_list([{Name, offset(Offset)} || {Name, Offset} <- maps:to_list(maps:with([from, until], Limits))]),
    %% Without `until', upstream servers also stop at the newest record.
    case hstreamdb_reading:key_reader(prompt_handle(Client), Stream, Key, maps:merge(#{until => latest}, Bounds)) of
        {ok, Reader} ->
            try
                fold(Reader, maps:get(readRecordCount, Limits, infinity), Fun, Acc)
            after
                hstreamdb_reading:close(Reader)
            end;
        {error, Error} ->
            {error, error_reason(Error)}
    end.

fold(_Reader, 0, Fun, Acc) ->
    {ok, Fun(eos, Acc)};
fold(Reader, Left, Fun, Acc) ->
    case hstreamdb_reading:read(Reader, ?READ_MS) of
        {ok, Records} ->
            Taken =
                case Left of
                    infinity -> Records;
                    _ -> lists:sublist(Records, Left)
                end,
            Next = lists:foldl(fun(Record, Each) -> Fun(hrecord(Record), Each) end, Acc, Taken),
            fold(Reader, left(Left, length(Taken)), Fun, Next);
        eof ->
            {ok, Fun(eos, Acc)};
        {error, Error} ->
            {error, error_reason(Error)}
    end.

left(infinity, _Taken) -> infinity;
left(Left, Taken) -> Left - Taken.

manage(Client, Name, Arguments, Options) -> hstreamdb_core:manage(prompt_handle(Client), Name, Arguments, named, Options).

result(Result) -> result(Result, fun(Value) -> Value end).

result(ok, _Show) -> ok;
result({ok, Value}, Show) -> {ok, Show(Value)};
result({error, Error}, _Show) -> {error, error_reason(Error)}.

%% @private Converts an error to the upstream client's form: `{Code, Message}', or `timeout'.
-spec error_reason(hstreamdb:error() | term()) -> term().
error_reason(#{kind := timeout}) -> timeout;
error_reason(#{kind := overloaded, message := Message}) -> {queue_full, Message};
error_reason(#{kind := Kind, message := Message}) -> {Kind, Message};
error_reason(Reason) -> Reason.

%% @private
-spec id_to_map(#record_id{}) -> hrecord_id().
id_to_map(#record_id{shard_id = Shard, batch_id = Batch, batch_index = Index}) ->
    #{shardId => Shard, batchId => Batch, batchIndex => Index}.

%% @private
-spec id_from_map(hrecord_id()) -> #record_id{}.
id_from_map(#{shardId := Shard, batchId := Batch, batchIndex := Index}) ->
    #record_id{shard_id = Shard, batch_id = Batch, batch_index = Index}.

%% @private
-spec hrecord(hstreamdb:received()) -> hrecord().
hrecord(#{id := Id, key := Key, payload := Payload, kind := Kind, attributes := Attributes}) ->
    Flag =
        case Kind of
            raw -> 'RAW';
            hrecord -> 'JSON'
        end,
    #{header => #{flag => Flag, key => Key, attributes => Attributes}, payload => Payload, recordId => id_to_map(Id)}.

%% @private Converts a protocol offset.
-spec offset(map()) -> hstreamdb:offset().
offset(#{offset := Offset}) -> offset(Offset);
offset({specialOffset, Special}) when Special =:= 0; Special =:= 'EARLIEST' -> earliest;
offset({specialOffset, _}) -> latest;
offset({timestampOffset, #{timestampInMs := Ms}}) -> Ms;
offset({recordOffset, Id}) -> id_from_map(Id).

%% @private
-spec to_map(map() | [{atom(), term()}]) -> map().
to_map(Options) when is_map(Options) -> Options;
%% Socket options can be bare atoms.
to_map(Options) -> proplists:to_map(Options).

%% @private Translates the upstream client's options to a URL and the core's options.
-spec core_options(options()) -> {binary(), hstreamdb:options()}.
core_options(Hidden) when not is_map_key(url, Hidden) ->
    error(no_url);
core_options(Hidden) ->
    #{url := Url} = Options = shown(Hidden),
    Rpc = to_map(maps:get(rpc_options, Options, #{})),
    Gun = to_map(maps:get(gun_opts, Rpc, #{})),
    IsTls = lists:member(maps:get(transport, Gun, tcp), [tls, ssl]),
    Tls = to_map(maps:get(tls_opts, Gun, maps:get(transport_opts, Gun, []))),
    Given = [
        %% The upstream API has Erlang's terms, also in an Elixir program.
        {native, true},
        {request_timeout_ms, maps:get(grpc_timeout, Options, ?GRPC_TIMEOUT_MS)},
        {channels_per_node, maps:get(pool_size, Rpc, undefined)},
        {host_mapping, host_mapping(maps:get(host_mapping, Options, #{}))},
        {metadata, maps:get(metadata, Options, #{})},
        {username, maps:get(username, Options, undefined)},
        {password, maps:get(password, Options, undefined)},
        {tls_ca_path, maps:get(cacertfile, Tls, undefined)},
        {tls_cert_path, maps:get(certfile, Tls, undefined)},
        {tls_key_path, maps:get(keyfile, Tls, undefined)},
        {tls_domain_name, server_name(maps:get(server_name_indication, Tls, undefined))}
    ],
    {address(hstreamdb_term:text(Url), IsTls), maps:from_list([Each || {_, Value} = Each <- Given, Value =/= undefined])}.

%% In the upstream client, the transport option enables TLS regardless of the scheme.
address(<<"http://", Hosts/binary>>, true) -> <<"https://", Hosts/binary>>;
address(<<"hstream://", Hosts/binary>>, true) -> <<"hstreams://", Hosts/binary>>;
address(Url, _IsTls) -> Url.

server_name(disable) -> undefined;
server_name("") -> undefined;
server_name(Name) -> Name.

host_mapping(Mapping) -> maps:from_list([{host(From), host(To)} || {From, To} <- maps:to_list(Mapping)]).

host({Host, Port}) -> iolist_to_binary([hstreamdb_term:text(Host), $:, integer_to_binary(Port)]);
host(Host) -> hstreamdb_term:text(Host).
