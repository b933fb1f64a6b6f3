%% @doc A server for your tests.
%%
%% In a suite of Common Test:
%% ```
%% init_per_suite(Config) ->
%%     {ok, Server} = hstreamdb_testing:start(#{}),
%%     [{server, Server}, {url, hstreamdb_testing:url(Server)} | Config].
%%
%% end_per_suite(Config) -> hstreamdb_testing:stop(?config(server, Config)).
%% '''
%% Each server listens on a free port, keeps its data in a temporary folder and ends with {@link stop/1} or with the Erlang VM, however
%% that ends. It outlives the process that has started it, as Common Test runs `init_per_suite' in a process of its own.
-module(hstreamdb_testing).

-behaviour(gen_server).

-export([start/0, start/1, stop/1, kill/1, pause/1, resume/1, restart/1]).
-export([url/1, port/1, http_url/1, os_pid/1, data_dir/1, log/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).
-export_type([server/0, options/0]).

-type server() :: pid().
%% `port': for clients; default 0, a free one. `data_dir': folder of the data, which then stays when the server ends; default a temporary
%% one. `args': further flags of `hstream-server'. `binary': the program; default what `HSTREAM_SERVER_BINARY' names, or `hstream-server'
%% on the `PATH'.
-type options() :: #{
    port => inet:port_number(),
    data_dir => file:name_all(),
    args => [unicode:chardata()],
    binary => file:name_all()
}.

%% The server allows itself less for anything.
-define(ANSWER_TIMEOUT_MS, 90000).
-define(MAX_LINE, 65536).

-spec start() -> {ok, server()} | {error, binary()}.
start() -> start(#{}).

%% @doc Starts a server and returns when it serves. The error contains the end of its log.
-spec start(options()) -> {ok, server()} | {error, binary()}.
start(Options) ->
    case gen_server:start(?MODULE, Options, [{timeout, ?ANSWER_TIMEOUT_MS}]) of
        {ok, Server} -> {ok, Server};
        {error, {shutdown, Text}} -> {error, Text}
    end.

%% @doc Ends the server and removes its temporary folder.
-spec stop(server()) -> ok | {error, binary()}.
stop(Server) -> call(Server, "stop").

%% @doc Ends the server at once (SIGKILL), as a crash does; connections are refused until {@link restart/1}. What was written survives
%% that, but no power loss: the server waits for no disk.
-spec kill(server()) -> ok | {error, binary()}.
kill(Server) -> call(Server, "kill").

%% @doc Stops the server's threads (SIGSTOP): its connections stay open and nothing is answered until {@link resume/1}.
-spec pause(server()) -> ok | {error, binary()}.
pause(Server) -> call(Server, "pause").

%% @doc Lets a paused server go on.
-spec resume(server()) -> ok | {error, binary()}.
resume(Server) -> call(Server, "resume").

%% @doc Starts the server again on the same port and data; one that runs is stopped in order first.
-spec restart(server()) -> ok | {error, binary()}.
restart(Server) -> call(Server, "restart").

%% @doc For {@link hstreamdb:connect/1}; stays the same when the server is restarted.
-spec url(server()) -> binary().
url(Server) -> value(Server, <<"url">>).

%% @doc Port of {@link url/1}.
-spec port(server()) -> inet:port_number().
port(Server) -> binary_to_integer(value(Server, <<"port">>)).

%% @doc For REST calls, metrics and the console; empty if `args' turn them off.
-spec http_url(server()) -> binary().
http_url(Server) -> value(Server, <<"http">>).

%% @doc Number of the server's process.
-spec os_pid(server()) -> pos_integer().
os_pid(Server) -> binary_to_integer(value(Server, <<"pid">>)).

%% @doc Where its data are.
-spec data_dir(server()) -> binary().
data_dir(Server) -> value(Server, <<"data-dir">>).

%% @doc What the server has logged since it was first started.
-spec log(server()) -> binary().
log(Server) ->
    case file:read_file(value(Server, <<"log">>)) of
        {ok, Log} -> Log;
        {error, _} -> <<>>
    end.

call(Server, Command) -> gen_server:call(Server, {tell, Command}, ?ANSWER_TIMEOUT_MS).

value(Server, Name) -> maps:get(Name, gen_server:call(Server, values, ?ANSWER_TIMEOUT_MS), <<>>).

%% The port belongs to the process that keeps a server's port and folder; it ends both when its stdin is closed.
-type state() :: {port(), Values :: #{binary() => binary()}}.

%% @private
-spec init(options()) -> {ok, state()} | {stop, {shutdown, binary()}}.
init(Options) ->
    Binary = maps:get(binary, Options, os:getenv("HSTREAM_SERVER_BINARY", "hstream-server")),
    case os:find_executable(unicode:characters_to_list(Binary)) of
        false ->
            Text = io_lib:format("there is no ~ts: name one with HSTREAM_SERVER_BINARY, or put it on the PATH", [Binary]),
            {stop, {shutdown, unicode:characters_to_binary(Text)}};
        Program ->
            Folder = [["--data-dir", Path] || #{data_dir := Path} <- [Options]],
            Arguments = ["--for-tests", "--port", integer_to_list(maps:get(port, Options, 0))] ++ lists:append(Folder) ++ maps:get(args, Options, []),
            %% What the loader or an unknown flag says on stderr becomes part of the error.
            Port = open_port({spawn_executable, Program}, [
                {args, [unicode:characters_to_binary(Argument) || Argument <- Arguments]},
                {line, ?MAX_LINE},
                stderr_to_stdout,
                exit_status,
                binary
            ]),
            case answer(Port, []) of
                {ok, Values} -> {ok, {Port, Values}};
                {error, Text} -> {stop, {shutdown, Text}}
            end
    end.

%% @private
-spec handle_call(term(), gen_server:from(), state()) -> {reply, term(), state()} | {stop, normal, term(), state()}.
handle_call(values, _From, {_Port, Values} = State) ->
    {reply, Values, State};
handle_call({tell, Command}, _From, {Port, Values}) ->
    Answer =
        try port_command(Port, [Command, $\n]) of
            true -> answer(Port, [])
        catch
            error:badarg -> {error, <<"the process that supervises the server has ended">>}
        end,
    case {Command, Answer} of
        {"stop", {ok, _}} -> {stop, normal, ok, {Port, Values}};
        {"restart", {ok, New}} -> {reply, ok, {Port, New}};
        {_, {ok, _}} -> {reply, ok, {Port, Values}};
        {_, Error} -> {reply, Error, {Port, Values}}
    end.

%% @private
-spec handle_cast(term(), state()) -> {noreply, state()}.
handle_cast(_Message, State) -> {noreply, State}.

%% @private The end of the port is told by the next call.
-spec handle_info(term(), state()) -> {noreply, state()}.
handle_info(_Message, State) -> {noreply, State}.

%% The lines of names and values before `ok'; whatever comes before another end is an error.
answer(Port, Said) ->
    receive
        {Port, {data, {_, <<"ok">>}}} ->
            {ok, maps:from_list([list_to_tuple(binary:split(Line, <<" ">>)) || Line <- Said])};
        {Port, {data, {_, <<"failed">>}}} ->
            {error, text(Said)};
        {Port, {data, {_, <<"error ", Line/binary>>}}} ->
            answer(Port, [Line | Said]);
        {Port, {data, {_, Line}}} ->
            answer(Port, [Line | Said]);
        {Port, {exit_status, Status}} ->
            Ended = io_lib:format("the process that supervises the server has ended (~b)", [Status]),
            {error, text([unicode:characters_to_binary(Ended) | Said])}
    after ?ANSWER_TIMEOUT_MS ->
        {error, <<"the process that supervises the server does not answer">>}
    end.

text(Said) -> iolist_to_binary(lists:join($\n, lists:reverse(Said))).
