%% @private The application's supervisor. It runs the name registry, the log forwarder, and the processes of
%% `hstreamdb:start_producer/2', `hstreamdb:start_reader/2' and `hstreamdb:stop_on_signal/1'.
-module(hstreamdb_sup).

-behaviour(supervisor).

-export([start_link/0, start_named/1, stop_named/1, init/1]).

-define(NAMED, hstreamdb_named_sup).
-define(SHUTDOWN, hstreamdb_shutdown_sup).

-spec start_link() -> supervisor:startlink_ret().
start_link() -> supervisor:start_link({local, ?MODULE}, ?MODULE, tree).

%% @doc Starts a named producer or reader under this supervisor.
-spec start_named(supervisor:child_spec()) -> supervisor:startchild_ret().
start_named(Spec) -> supervisor:start_child(?NAMED, Spec).

%% @doc Stops a named producer or reader, if it is running.
-spec stop_named(term()) -> ok.
stop_named(Id) ->
    _ = supervisor:terminate_child(?NAMED, Id),
    _ = supervisor:delete_child(?NAMED, Id),
    ok.

-spec init(tree | named | shutdown) -> {ok, {supervisor:sup_flags(), [supervisor:child_spec()]}}.
init(tree) ->
    ok = hstreamdb_names:create_table(),
    ok = hstreamdb_succession:create_table(),
    [Named, Shutdown] = [
        #{id => Name, start => {supervisor, start_link, [{local, Name}, ?MODULE, Kind]}, type => supervisor}
     || {Name, Kind} <- [{?NAMED, named}, {?SHUTDOWN, shutdown}]
    ],
    Names = #{id => hstreamdb_names, start => {hstreamdb_names, start_link, []}},
    Logs = #{id => hstreamdb_logs, start => {hstreamdb_logs, start_link, []}},
    %% Consumers stop first, because their handlers may use names.
    {ok, {#{strategy => one_for_one, intensity => 5, period => 10}, [Logs, Names, Named, Shutdown]}};
init(shutdown) ->
    %% Each child applies its own timeout.
    Child = #{id => consumer, start => {hstreamdb_shutdown, start_link, []}, restart => temporary, shutdown => infinity},
    {ok, {#{strategy => simple_one_for_one}, [Child]}};
init(named) ->
    {ok, {#{strategy => one_for_one, intensity => 5, period => 10}, []}}.
