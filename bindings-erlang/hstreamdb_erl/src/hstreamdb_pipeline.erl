%% @private Follows the messages of {@link hstreamdb_broadway} through their pipeline.
%%
%% Broadway tells a producer neither when a message begins nor when it is lost. Its `telemetry' events run in the
%% stages, and note the message's place on a ticket that the producer shares. The producer samples the tickets, so a
%% message that is settled quickly needs no report to the core.
%%
%% A stage that exits loses the messages that it is running, and an unknown part of the waiting ones. Queues keep their
%% order, so the producer watches the messages from before the exit: once none of them runs or moves, the rest is lost.
-module(hstreamdb_pipeline).

-export([new/2, ticket/1, batch_wait_ms/1, restart_ms/1, enter/3, settled/2, is_empty/1, take_begun/1, finished/1, clear/1, handle_info/2]).
-export([handle_event/4]).
-export_type([t/0, ticket/0, fate/0]).

%% The places on a ticket. A positive one is the number of the stage that is running the message.
-define(QUEUED, 0).
-define(PROCESSED, -1).
%% The time for restarted stages to take up their work.
-define(RESUME_MS, 1000).

-type id() :: tuple().
-opaque ticket() :: {atomics:atomics_ref(), IsPrepared :: boolean()}.
-type ack_data() :: #{id := id(), ticket := ticket(), atom() => term()}.
%% How far a lost message had come.
-type fate() :: queued | finished | {begun, ExitReason :: term()}.

-record(pipeline, {
    %% The options of `Broadway.start_link/2'.
    options :: [{atom(), term()}],
    %% Whether the application's code begins in `prepare_messages/2'.
    is_prepared :: boolean(),
    lanes :: hstreamdb_lanes:t(),
    messages = #{} :: #{id() => ack_data()},
    %% The messages that had begun at the last sample.
    begun = #{} :: #{id() => ack_data()},
    stages = #{} :: #{Monitor :: reference() => pos_integer()},
    %% The search for lost messages after an exit, with their places at the last look.
    search = none :: {Timer :: reference(), ExitReason :: term(), [{ack_data(), integer()}]} | none
}).
-opaque t() :: #pipeline{}.

-spec new(module(), [{atom(), term()}]) -> t().
new(Module, Options) ->
    Events = [[broadway, Stage, start] || Stage <- [processor, batcher, batch_processor]] ++
        [[broadway, processor, message, Edge] || Edge <- [start, stop]],
    %% All pipelines share one handler.
    _ = code:ensure_loaded(telemetry) =:= {module, telemetry} andalso
        hstreamdb_optional:call(telemetry, attach_many, [?MODULE, Events, fun ?MODULE:handle_event/4, nil]),
    #pipeline{options = Options, lanes = hstreamdb_lanes:new(Options), is_prepared = erlang:function_exported(Module, prepare_messages, 2)}.

-spec ticket(t()) -> ticket().
ticket(#pipeline{is_prepared = IsPrepared}) -> {atomics:new(1, []), IsPrepared}.

%% The longest time for which a batcher waits for more messages.
-spec batch_wait_ms(t()) -> non_neg_integer().
batch_wait_ms(#pipeline{options = Options}) ->
    Batchers = [Batcher || {_, Batcher} <- option([batchers], Options, []), option([batch_size], Batcher, 100) =/= 1],
    lists:max([0 | [option([batch_timeout], Batcher, 1000) || Batcher <- Batchers]]).

%% The shortest interval at which a record may kill a stage without ending the pipeline. Supervisors count whole seconds.
-spec restart_ms(t()) -> non_neg_integer().
restart_ms(#pipeline{options = Options}) ->
    1000 * (option([max_seconds], Options, 5) + 1) div max(1, option([max_restarts], Options, 3)).

option([], Value, _Default) when Value =/= nil -> Value;
option([Name | Path], Options, Default) when is_list(Options) -> option(Path, proplists:get_value(Name, Options, nil), Default);
option(_Path, _Value, Default) -> Default.

%% Notes a message that is about to be emitted, and returns it with its lane.
-spec enter(map(), IsOrdered :: boolean(), t()) -> {map(), t()}.
enter(#{acknowledger := {Module, Consumer, #{id := Id} = Given}, metadata := #{key := Key}} = Message, IsOrdered, Earlier) ->
    #pipeline{messages = Messages, lanes = Before} = Pipeline = forget(Id, Earlier),
    OrderedKey =
        case IsOrdered of
            true -> Key;
            false -> <<>>
        end,
    {Lane, Lanes} = hstreamdb_lanes:take(OrderedKey, Before),
    Data = Given#{lane => Lane},
    {Message#{acknowledger := {Module, Consumer, Data}}, Pipeline#pipeline{messages = Messages#{Id => Data}, lanes = Lanes}}.

-spec settled([id()], t()) -> t().
settled(Ids, Pipeline) -> lists:foldl(fun forget/2, Pipeline, Ids).

forget(Id, #pipeline{messages = Messages, lanes = Lanes} = Pipeline) ->
    case maps:take(Id, Messages) of
        {#{lane := Lane}, Others} -> Pipeline#pipeline{messages = Others, lanes = hstreamdb_lanes:free(Lane, Lanes)};
        error -> Pipeline
    end.

-spec is_empty(t()) -> boolean().
is_empty(#pipeline{messages = Messages}) -> map_size(Messages) =:= 0.

%% Returns the records that have begun since the last call.
-spec take_begun(t()) -> {[id()], t()}.
take_begun(#pipeline{messages = Messages, begun = Before} = Pipeline) ->
    Begun = maps:filter(fun(_Id, Data) -> place(Data) =/= ?QUEUED end, Messages),
    {[Id || {Id, Data} <- maps:to_list(Begun), maps:get(Id, Before, none) =/= Data], Pipeline#pipeline{begun = Begun}}.

%% Returns the records that have succeeded. A processor acknowledges them only after the other messages of its demand.
-spec finished(t()) -> [id()].
finished(Pipeline) -> [Id || {#{id := Id}, Place} <- places(Pipeline), fate(Place, normal, Pipeline) =:= finished].

%% Forgets the messages of a consumer that has ended.
-spec clear(t()) -> t().
clear(#pipeline{options = Options} = Pipeline) -> Pipeline#pipeline{messages = #{}, lanes = hstreamdb_lanes:new(Options), search = none}.

%% Handles any message of the producer, and returns the messages that are now known to be lost.
-spec handle_info(term(), t()) -> {[{ack_data(), fate()}], t()}.
handle_info({?MODULE, Process, Stage}, #pipeline{stages = Stages} = Pipeline) ->
    {[], Pipeline#pipeline{stages = Stages#{monitor(process, Process) => Stage}}};
handle_info({'DOWN', Monitor, process, _, Reason}, #pipeline{stages = Stages} = Pipeline) when is_map_key(Monitor, Stages) ->
    {Stage, Living} = maps:take(Monitor, Stages),
    {Lost, Others} = lists:partition(fun({_, Place}) -> Place =:= Stage end, places(Pipeline)),
    lost(Lost, Reason, search(Others, Reason, Pipeline#pipeline{stages = Living}));
handle_info({timeout, Timer, ?MODULE}, #pipeline{search = {Timer, Reason, Before}, messages = Messages} = Pipeline) ->
    Now = [{Data, place(Data)} || {#{id := Id} = Data, _} <- Before, maps:get(Id, Messages, none) =:= Data],
    case Now =:= Before andalso lists:all(fun({_, Place}) -> Place =< ?QUEUED end, Now) of
        true -> lost(Now, Reason, Pipeline#pipeline{search = none});
        false -> {[], search(Now, Reason, Pipeline)}
    end;
handle_info(_Message, Pipeline) ->
    {[], Pipeline}.

search(Places, Reason, #pipeline{options = Options} = Pipeline) ->
    WaitMs = max(batch_wait_ms(Pipeline), option([producer, rate_limiting, interval], Options, 0)),
    Pipeline#pipeline{search = {erlang:start_timer(WaitMs + ?RESUME_MS, self(), ?MODULE), Reason, Places}}.

lost(Places, Reason, Pipeline) -> {[{Data, fate(Place, Reason, Pipeline)} || {Data, Place} <- Places], Pipeline}.

fate(Place, Reason, #pipeline{options = Options}) ->
    case {Place, option([batchers], Options, unknown)} of
        {?QUEUED, _} -> queued;
        {?PROCESSED, []} -> finished;
        _ -> {begun, Reason}
    end.

places(#pipeline{messages = Messages}) -> [{Data, place(Data)} || Data <- maps:values(Messages)].

place(#{ticket := {Place, _}}) -> atomics:get(Place, 1).

%% The `telemetry' handler. It also sees the messages of other producers.
-spec handle_event([atom()], map(), map(), nil) -> ok.
handle_event([broadway | Event], _Measurements, #{message := Message}, nil) ->
    note(Event, Message);
handle_event([broadway | Event], _Measurements, Metadata, nil) ->
    lists:foreach(fun(Message) -> note(Event, Message) end, maps:get(messages, Metadata, [])).

note(Event, #{acknowledger := {hstreamdb_broadway, _, #{ticket := {Place, IsPrepared}, producer := Producer}}, status := Status}) ->
    Stage = stage(Producer),
    case {Event, IsPrepared} of
        Start when Start =:= {[processor, start], true}; Start =:= {[processor, message, start], false} ->
            atomics:put(Place, 1, Stage);
        {[processor, message, stop], _} when Status =:= ok ->
            atomics:put(Place, 1, ?PROCESSED);
        {[batch_processor, start], _} ->
            atomics:put(Place, 1, Stage);
        _ ->
            ok
    end;
note(_Event, _Message) ->
    ok.

%% Returns the number of the calling stage. The first call has the producer monitor it.
stage(Producer) ->
    case get({?MODULE, Producer}) of
        undefined ->
            Stage = erlang:unique_integer([positive]),
            _ = put({?MODULE, Producer}, Stage),
            Producer ! {?MODULE, self(), Stage},
            Stage;
        Stage ->
            Stage
    end.
