%% @private Chooses the stage of a Broadway pipeline that gets each message of {@link hstreamdb_broadway}.
%%
%% The messages of a key always go to the same stages, which keeps their order. Broadway fixes its dispatchers before the
%% subscription is known, so messages without an order need a choice too: the least busy processor, and the batch
%% processors in turn.
-module(hstreamdb_lanes).

-export([partitioned/1, new/1, take/2, free/2]).
-export_type([t/0, lane/0]).

-type lane() :: {key, Hash :: non_neg_integer()} | {any, Processor :: non_neg_integer(), Sequence :: non_neg_integer()}.

-record(lanes, {
    %% The number of unsettled messages without an order, for each processor.
    loads :: #{non_neg_integer() => non_neg_integer()},
    sequence = 0 :: non_neg_integer()
}).
-opaque t() :: #lanes{}.

%% Adds `partition_by' to the concurrent stages that have none. `Options' are those of `Broadway.start_link/2'.
-spec partitioned([{atom(), term()}]) -> [{atom(), term()}].
partitioned(Options) -> lists:map(fun with_partitions/1, Options).

with_partitions({Kind, Stages}) when Kind =:= processors; Kind =:= batchers ->
    {Kind, [{Name, with_partition(Kind, Stage)} || {Name, Stage} <- Stages]};
with_partitions(Option) ->
    Option.

with_partition(Kind, Stage) ->
    case is_function(proplists:get_value(partition_by, Stage)) orelse concurrency(Kind, Stage) =:= 1 of
        true -> Stage;
        false -> lists:keystore(partition_by, 1, Stage, {partition_by, partition_by(Kind, proplists:get_value(batch_size, Stage))})
    end.

partition_by(processors, _) -> fun(Message) -> element(2, lane(Message)) end;
partition_by(batchers, BatchSize) when is_integer(BatchSize) -> fun(Message) -> batch_partition(lane(Message), BatchSize) end;
partition_by(batchers, _) -> partition_by(batchers, 100).

batch_partition({key, Hash}, _BatchSize) -> Hash;
batch_partition({any, _, Sequence}, BatchSize) -> Sequence div BatchSize.

lane(#{acknowledger := {hstreamdb_broadway, _, #{lane := Lane}}}) -> Lane;
%% The application has replaced the acknowledger, as `ack_immediately/1' does.
lane(#{metadata := #{key := <<>>, id := Id}}) -> {key, erlang:phash2(Id)};
lane(#{metadata := #{key := Key}}) -> {key, erlang:phash2(Key)};
lane(_Message) -> {key, 0}.

concurrency(Kind, Stage) ->
    case proplists:get_value(concurrency, Stage) of
        Given when is_integer(Given) -> Given;
        _ when Kind =:= processors -> 2 * erlang:system_info(schedulers_online);
        _ -> 1
    end.

-spec new([{atom(), term()}]) -> t().
new(Options) ->
    Counts = [concurrency(processors, Stage) || {_, Stage} <- proplists:get_value(processors, Options, [])],
    #lanes{loads = maps:from_keys(lists:seq(0, lists:max([1 | Counts]) - 1), 0)}.

%% Returns the lane of the next message. An empty key has no order.
-spec take(binary(), t()) -> {lane(), t()}.
take(<<>>, #lanes{loads = Loads, sequence = Sequence}) ->
    {Load, Processor} = maps:fold(fun(Each, EachLoad, Least) -> min({EachLoad, Each}, Least) end, {infinity, 0}, Loads),
    {{any, Processor, Sequence}, #lanes{loads = Loads#{Processor := Load + 1}, sequence = Sequence + 1}};
take(Key, Lanes) ->
    {{key, erlang:phash2(Key)}, Lanes}.

-spec free(lane(), t()) -> t().
free({any, Processor, _}, #lanes{loads = Loads} = Lanes) -> Lanes#lanes{loads = Loads#{Processor := map_get(Processor, Loads) - 1}};
free({key, _}, Lanes) -> Lanes.
