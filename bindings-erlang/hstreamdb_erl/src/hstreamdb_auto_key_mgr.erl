%% @doc Maps keys to shards, as in the upstream `hstreamdb_erl'. {@link hstreamdb:shard_for_key/3} does the same without
%% a manager.
-module(hstreamdb_auto_key_mgr).

-export([start/2, start/3, stop/1, choose_shard/2]).
-export_type([t/0]).

-type t() :: #{client := hstreamdb_client:t(), stream := hstreamdb:text()}.

%% @equiv start(Client, Stream, #{})
-spec start(hstreamdb_client:t(), hstreamdb:text()) -> t().
start(Client, Stream) -> start(Client, Stream, #{}).

%% @doc Creates a manager. The options have no effect, because the client detects shard changes itself.
-spec start(hstreamdb_client:t(), hstreamdb:text(), map()) -> t().
start(Client, Stream, _Options) -> #{client => Client, stream => Stream}.

%% @doc Does nothing, because a manager holds no resources.
-spec stop(t()) -> ok.
stop(_Manager) -> ok.

%% @doc Returns the id of the shard that stores the key's records.
-spec choose_shard(t(), hstreamdb:key()) -> {ok, integer(), t()} | {error, term()}.
choose_shard(#{client := Client, stream := Stream} = Manager, Key) ->
    Arguments = [{stream, hstreamdb_term:text(Stream)}, {key, hstreamdb_term:key(Key)}],
    case hstreamdb_core:manage(hstreamdb_core:handle(Client), shard_for_key, Arguments, named, #{}) of
        {ok, #{id := Id}} -> {ok, Id, Manager};
        {error, Error} -> {error, hstreamdb_client:error_reason(Error)}
    end.
