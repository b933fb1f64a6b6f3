%% @doc Runs an HStreamDB server for your tests, and builds records for tests without one.
%%
%% In a Common Test suite:
%% ```
%% init_per_suite(Config) ->
%%     {ok, Server} = hstreamdb_testing:start(#{}),
%%     [{server, Server}, {url, hstreamdb_testing:url(Server)} | Config].
%%
%% end_per_suite(Config) -> hstreamdb_testing:stop(?config(server, Config)).
%% '''
%% Each server listens on a free port and keeps its data in a temporary folder. It exits on {@link stop/1} or with the
%% Erlang VM, even after a crash. It outlives the process that started it, because Common Test runs `init_per_suite' in
%% a separate process.
-module(hstreamdb_testing).

-behaviour(gen_server).

-include("hstreamdb.hrl").

-export([start/0, start/1, stop/1, kill/1, pause/1, resume/1, restart/1]).
-export([url/1, port/1, http_url/1, postgres_url/1, os_pid/1, data_dir/1, log/1]).
-export([record/1, record/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).
-export_type([server/0, options/0]).

-type server() :: pid().
%% `port' is the client port (default 0: a free port). `data_dir' is the data folder, which is kept when the server
%% stops (default: a temporary folder). `args' are additional flags for `hstream-server'.
%% `binary' is the executable (default: `HSTREAM_SERVER_BINARY', then `hstream-server' on the `PATH').
-type options() :: [{atom(), term()}] | #{
    port => inet:port_number(),
    data_dir => file:name_all(),
    edition => pos_integer(),
    args => [unicode:chardata()],
    binary => file:name_all()
}.

%% Longer than any of the server's own timeouts.
-define(ANSWER_TIMEOUT_MS, 90000).
-define(MAX_LINE, 65536).

%% @doc Like {@link start/1}, with the default options.
-spec start() -> {ok, server()} | {error, binary()}.
start() -> start(#{}).

%% @doc Starts a server and returns when it is ready for clients. An error includes the end of its log.
-spec start(options()) -> {ok, server()} | {error, binary()}.
start(Given) ->
    Options = hstreamdb_options:to_map(Given),
    ok = hstreamdb_options:warn_unknown(?MODULE, [port, data_dir, args, binary], maps:remove(edition, Options)),
    case gen_server:start(?MODULE, Options, [{timeout, ?ANSWER_TIMEOUT_MS}]) of
        {ok, Server} -> {ok, Server};
        {error, {shutdown, Text}} -> {error, Text}
    end.

%% @doc Stops the server and removes its temporary folder.
-spec stop(server()) -> ok | {error, binary()}.
stop(Server) -> call(Server, "stop").

%% @doc Kills the server with SIGKILL to simulate a crash. Connections are refused until {@link restart/1}. Stored data
%% survives this but not a power loss, because the server does not sync to disk.
-spec kill(server()) -> ok | {error, binary()}.
kill(Server) -> call(Server, "kill").

%% @doc Freezes the server with SIGSTOP. Connections stay open, but it does not respond until {@link resume/1}.
-spec pause(server()) -> ok | {error, binary()}.
pause(Server) -> call(Server, "pause").

%% @doc Resumes a paused server.
-spec resume(server()) -> ok | {error, binary()}.
resume(Server) -> call(Server, "resume").

%% @doc Restarts the server with the same port and data. A running server is first stopped gracefully.
-spec restart(server()) -> ok | {error, binary()}.
restart(Server) -> call(Server, "restart").

%% @doc Returns the URL for {@link hstreamdb:connect/1}. It stays the same across restarts.
-spec url(server()) -> binary().
url(Server) -> value(Server, <<"url">>).

%% @doc Returns the port of {@link url/1}.
-spec port(server()) -> inet:port_number().
port(Server) -> binary_to_integer(value(Server, <<"port">>)).

%% @doc Returns the URL of the REST API, metrics and console; empty if `args' disable them.
-spec http_url(server()) -> binary().
http_url(Server) -> value(Server, <<"http">>).

%% @doc Returns the URL for PostgreSQL clients; empty unless `args' have `--postgres-port'.
-spec postgres_url(server()) -> binary().
postgres_url(Server) -> value(Server, <<"postgres">>).

%% @doc Returns the server's operating system process id.
-spec os_pid(server()) -> pos_integer().
os_pid(Server) -> binary_to_integer(value(Server, <<"pid">>)).

%% @doc Returns the server's data folder.
-spec data_dir(server()) -> binary().
data_dir(Server) -> value(Server, <<"data-dir">>).

%% @doc Returns the server's log since its first start.
-spec log(server()) -> binary().
log(Server) ->
    case file:read_file(value(Server, <<"log">>)) of
        {ok, Log} -> Log;
        {error, _} -> <<>>
    end.

%% @doc Like {@link record/2}, with the default fields.
-spec record(term()) -> hstreamdb:received().
record(Value) -> record(Value, #{}).

%% @doc Builds the record that a handler receives for a value. `Fields' replaces defaults such as `key', `attributes'
%% and `delivery_count'. The codec in `Fields' encodes the payload; by default a binary is raw and a map is structured.
-spec record(term(), hstreamdb:options()) -> hstreamdb:received().
record(Value, Given) ->
    Fields = maps:map(fun field/2, hstreamdb_options:to_map(Given)),
    {Kind, Payload} =
        case payload(Value, Fields) of
            {ok, {hrecord, Encoded}} -> {hrecord, Encoded};
            {ok, Raw} -> {raw, Raw};
            {error, Error} -> error({invalid_value, Error})
        end,
    Defaults = #{
        id => #record_id{shard_id = 0, batch_id = 0, batch_index = 0},
        key => <<>>,
        kind => Kind,
        payload => Payload,
        attributes => #{},
        publish_time_ms => 0,
        delivery_count => 1,
        is_last_attempt => false
    },
    maps:merge(hstreamdb_codec:with_value(Defaults, maps:get(codec, Fields, structured), Value), Fields).

field(attributes, Pairs) when is_list(Pairs) ->
    maps:from_list([{hstreamdb_term:text(Name), hstreamdb_term:text(Value)} || {Name, Value} <- Pairs]);
field(_Name, Value) ->
    Value.

payload(Value, #{codec := Codec}) -> hstreamdb_codec:encode(Codec, Value);
payload(Value, _Fields) when is_binary(Value) -> {ok, Value};
payload(Value, _Fields) -> hstreamdb_codec:encode(structured, Value).

call(Server, Command) -> gen_server:call(Server, {tell, Command}, ?ANSWER_TIMEOUT_MS).

value(Server, Name) -> maps:get(Name, gen_server:call(Server, values, ?ANSWER_TIMEOUT_MS), <<>>).

%% The Erlang port runs the server's supervisor process, which cleans up and exits when its stdin is closed.
-type state() :: {port(), Values :: #{binary() => binary()}}.

%% @private
-spec init(map()) -> {ok, state()} | {stop, {shutdown, binary()}}.
init(Options) ->
    Binary = maps:get(binary, Options, os:getenv("HSTREAM_SERVER_BINARY", "hstream-server")),
    case os:find_executable(unicode:characters_to_list(Binary)) of
        false ->
            Text = io_lib:format("there is no ~ts: name one with HSTREAM_SERVER_BINARY, or put it on the PATH", [Binary]),
            {stop, {shutdown, unicode:characters_to_binary(Text)}};
        Program ->
            Folder = [["--data-dir", Path] || #{data_dir := Path} <- [Options]],
            Edition = [["--edition", integer_to_list(Year)] || #{edition := Year} <- [Options]],
            Arguments = ["--for-tests", "--port", integer_to_list(maps:get(port, Options, 0))] ++ lists:append(Folder ++ Edition) ++ maps:get(args, Options, []),
            %% Errors on stderr, from the loader or about an unknown flag, become part of the returned error.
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

%% @private The next call reports that the port has closed.
-spec handle_info(term(), state()) -> {noreply, state()}.
handle_info(_Message, State) -> {noreply, State}.

%% Reads name and value lines up to the line `ok'. If the response ends otherwise, its text is the error.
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
