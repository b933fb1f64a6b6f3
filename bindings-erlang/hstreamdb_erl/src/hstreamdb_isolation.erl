%% @private Decides when the messages of {@link hstreamdb_broadway} enter the pipeline. A suspect, which is a record on
%% its last attempt, is alone in it. Otherwise one bad record would take its batch or its processor's other messages to
%% the dead-letter stream.
-module(hstreamdb_isolation).

-export([new/0, add/4, settled/2, take/2, waiting/1]).
-export_type([t/0]).

-type id() :: tuple().

-record(isolation, {
    %% The pipeline's demand bounds these.
    waiting = queue:new() :: queue:queue({id(), IsSuspect :: boolean(), Message :: term()}),
    %% The records in the pipeline, and whether they are suspects.
    running = #{} :: #{id() => boolean()},
    %% When the first waiting message began to wait for the running ones.
    blocked_ms = none :: integer() | none
}).
-opaque t() :: #isolation{}.

-spec new() -> t().
new() -> #isolation{}.

%% A record that is delivered again has been lost in the pipeline.
-spec add(id(), boolean(), term(), t()) -> t().
add(Id, IsSuspect, Message, #isolation{waiting = Waiting} = Isolation) ->
    settled([Id], Isolation#isolation{waiting = queue:in({Id, IsSuspect, Message}, Waiting)}).

-spec settled([id()], t()) -> t().
settled(Ids, #isolation{running = Running} = Isolation) -> Isolation#isolation{running = maps:without(Ids, Running)}.

%% Returns the messages that may enter now. A message may never be settled, so a wait ends after `LimitMs'.
-spec take(non_neg_integer(), t()) -> {[term()], t()}.
take(LimitMs, Isolation) -> take(erlang:monotonic_time(millisecond), LimitMs, Isolation, []).

take(Now, LimitMs, #isolation{running = Running, blocked_ms = Since} = Isolation, Taken) ->
    case queue:out(Isolation#isolation.waiting) of
        {empty, _} ->
            {lists:reverse(Taken), Isolation};
        {{value, {Id, IsSuspect, Message}}, Rest} ->
            case is_free(IsSuspect, Running) of
                true -> take(Now, LimitMs, #isolation{waiting = Rest, running = Running#{Id => IsSuspect}}, [Message | Taken]);
                false when Since =:= none -> {lists:reverse(Taken), Isolation#isolation{blocked_ms = Now}};
                false when Now - Since < LimitMs -> {lists:reverse(Taken), Isolation};
                false -> take(Now, LimitMs, Isolation#isolation{running = #{}}, Taken)
            end
    end.

is_free(true, Running) -> map_size(Running) =:= 0;
is_free(false, Running) -> map_size(Running) =/= 1 orelse maps:values(Running) =:= [false].

-spec waiting(t()) -> [id()].
waiting(#isolation{waiting = Waiting}) -> [Id || {Id, _, _} <- queue:to_list(Waiting)].
