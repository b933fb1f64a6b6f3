%% @doc A supervisor that stops all its children at the same time. Put the consumers of a client in it, after the client
%% and its producers:
%%
%% ```
%% hstreamdb_group:child_spec(#{children => [
%%     {hstreamdb_consumer, #{client => db, subscription => "emails", module => emails}},
%%     {hstreamdb_consumer, #{client => db, subscription => "reports", module => reports}}
%% ]})
%% '''
%%
%% An ordinary supervisor stops one child after the other, so the remaining consumers keep taking jobs. In a group, all
%% stop taking jobs together, and the shutdown lasts as long as the longest running job.
-module(hstreamdb_group).

-behaviour(supervisor).

-export([child_spec/1, start_link/1]).
-export([init/1]).
-export_type([options/0, child/0]).

%% Each child restarts on its own. If one needs more than `intensity' (3) restarts in `period' (5) seconds, the group
%% exits. `id' tells several groups in one supervisor apart. A keyword list works too.
-type options() :: [{atom(), term()}] | #{children := [child()], id => term(), intensity => non_neg_integer(), period => pos_integer()}.

%% As in Elixir, a module stands for the result of its `child_spec/1'. A Broadway pipeline is such a module.
-type child() :: supervisor:child_spec() | {module(), Argument :: term()} | module().

%% @doc Returns the child specification of the group, for a supervisor.
-spec child_spec(options()) -> supervisor:child_spec().
child_spec(Given) ->
    Options = hstreamdb_options:to_map(Given),
    #{id => maps:get(id, Options, ?MODULE), start => {?MODULE, start_link, [hstreamdb_secret:hide(Options)]}, type => supervisor}.

%% @doc Starts the group and then its children in order, linked to the caller. Under a supervisor, use {@link child_spec/1}.
-spec start_link(options() | hstreamdb_secret:hidden()) -> supervisor:startlink_ret().
start_link(Given) ->
    Options = hstreamdb_options:to_map(hstreamdb_secret:show(Given)),
    ok = hstreamdb_options:warn_unknown(?MODULE, [children, id, intensity, period], Options),
    Specs = hstreamdb_secret:run(fun() -> [spec(Child) || Child <- hstreamdb_options:required(children, Options)] end),
    Flags = maps:merge(#{intensity => 3, period => 5}, maps:with([intensity, period], Options)),
    {ok, Group} = supervisor:start_link(?MODULE, group),
    start_children(Group, Flags, Specs).

spec({Module, Argument}) -> Module:child_spec(Argument);
spec(Module) when is_atom(Module) -> Module:child_spec([]);
spec(Spec) -> Spec.

start_children(Group, _Flags, []) ->
    {ok, Group};
start_children(Group, Flags, [Spec | Rest]) ->
    case supervisor:start_child(Group, [{member, Flags, Spec}]) of
        {ok, _} ->
            start_children(Group, Flags, Rest);
        {error, _} = Error ->
            unlink(Group),
            ok = gen_server:stop(Group),
            Error
    end.

%% @private Only `simple_one_for_one' stops its children in parallel, but they share one specification. Each child
%% therefore has a supervisor of its own, which applies its `restart' and `shutdown'.
-spec init(group | {member, supervisor:sup_flags(), supervisor:child_spec()}) -> {ok, {supervisor:sup_flags(), [supervisor:child_spec()]}}.
init(group) ->
    Member = #{id => member, start => {supervisor, start_link, [?MODULE]}, type => supervisor, modules => [?MODULE]},
    {ok, {#{strategy => simple_one_for_one, intensity => 0}, [Member]}};
init({member, Flags, Spec}) ->
    {ok, {Flags, [Spec]}}.
