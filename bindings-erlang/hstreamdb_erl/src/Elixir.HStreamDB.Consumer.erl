%% @doc A supervised consumer whose handler is a function, as `HStreamDB.Consumer' in Elixir:
%%
%% ```
%% {HStreamDB.Consumer, client: :db, subscription: "billing", handle_record: &Billing.bill/1}
%% '''
%%
%% The function acknowledges its record with `:ok' or `{:ok, _}'. It can also return `:nack', `{:nack, delay_ms}',
%% `{:postpone, delay_ms}', `{:reject, reason}', `{:error, reason}' or `{:stop, reason}'. Any other result is a failure.
%%
%% The other options are those of {@link hstreamdb_consumer}. Implement that behaviour for batches, or for a state.
-module('Elixir.HStreamDB.Consumer').
-behaviour(hstreamdb_consumer).

-export([child_spec/1, start_link/1, init/1, handle_record/2]).

-type options() :: [{atom(), term()}].
-type handler() :: fun((hstreamdb:received()) -> term()).

%% @doc Returns the specification for a supervisor.
-spec child_spec(options()) -> supervisor:child_spec().
child_spec(Options) -> hstreamdb_consumer:child_spec(with_module(Options)).

%% @doc Starts the consumer, linked to the caller.
-spec start_link(options()) -> gen_server:start_ret().
start_link(Options) -> hstreamdb_consumer:start_link(with_module(Options)).

with_module(Given) ->
    Options = hstreamdb_options:to_map(Given),
    Handler = hstreamdb_options:required(handle_record, Options),
    is_function(Handler, 1) orelse error({wrong_option, handle_record, "use a function that takes the record"}),
    maps:remove(handle_record, Options#{module => ?MODULE, argument => Handler}).

%% @private
-spec init(handler()) -> {ok, handler()}.
init(Handler) -> {ok, Handler}.

%% @private
-spec handle_record(hstreamdb:received(), handler()) -> hstreamdb_consumer:result(handler()).
handle_record(Record, Handler) ->
    case Handler(Record) of
        ok -> {ok, Handler};
        {ok, _} -> {ok, Handler};
        nack -> {nack, Handler};
        {Tag, Detail} when Tag =:= nack; Tag =:= postpone; Tag =:= reject; Tag =:= error; Tag =:= stop -> {Tag, Detail, Handler};
        Other -> error({bad_return_value, hstreamdb_secret:outline(Other)})
    end.
