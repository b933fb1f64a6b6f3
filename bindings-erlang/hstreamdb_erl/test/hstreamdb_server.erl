%% Runs the server binary in HSTREAM_SERVER_BINARY for tests.
-module(hstreamdb_server).

-include("hstreamdb_deadlines.hrl").

-export([start/0, start/1, stop/1, signal/2, pause/2, restart/1, url/1]).
-export([silent/0, unique/1, eventually/1]).

%% `{Port, Directory, Url}'.
start() -> start("").

%% Runs a shell command first, for example to set a resource limit.
start(Before) ->
    Directory = string:trim(os:cmd("mktemp -d")),
    run(Directory, "0", Before).

run(Directory, Number, Before) ->
    Binary = os:getenv("HSTREAM_SERVER_BINARY"),
    false =/= Binary orelse error("HSTREAM_SERVER_BINARY names no server"),
    Port = open_port({spawn_executable, "/bin/sh"}, [
        {args, ["-c", Before ++ "exec \"$0\" \"$@\"", Binary, "--port", Number, "--internal-port", "0", "--data-dir", filename:join(Directory, "data")]},
        stderr_to_stdout,
        binary,
        exit_status,
        {line, 4096}
    ]),
    {Port, Directory, await_port(Port, undefined)}.

url({_, _, Url}) -> Url.

await_port(Port, Url) -> await_port(Port, Url, none).

await_port(Port, Url, Last) ->
    receive
        {Port, {data, {eol, Line}}} ->
            case re:run(Line, "Server is started on port ([0-9]+)", [{capture, [1], binary}]) of
                {match, [Number]} ->
                    await_port(Port, <<"hstream://127.0.0.1:", Number/binary>>, Line);
                nomatch ->
                    case binary:match(Line, <<"Cluster is ready!">>) of
                        nomatch -> await_port(Port, Url, Line);
                        _ -> Url
                    end
            end;
        {Port, {exit_status, Status}} ->
            error({server_ended, Status, Last})
    after ?HANG_MS -> error(server_not_ready)
    end.

stop({Port, Directory, _} = Server) ->
    signal(Server, "KILL"),
    close(Port),
    os:cmd("rm -rf " ++ Directory).

%% The port closes by itself when the server has exited.
close(Port) ->
    try
        port_close(Port)
    catch
        error:badarg -> true
    end.

%% Restarts a killed server with the same port and data.
restart({Port, Directory, Url}) ->
    close(Port),
    [_, Number] = string:split(Url, ":", trailing),
    run_again(Directory, binary_to_list(Number), 20).

%% A reconnecting client may briefly hold the port, because the system can choose it as the source port.
run_again(Directory, Number, Tries) ->
    try
        run(Directory, Number, "")
    catch
        error:{server_ended, _, _} when Tries > 1 -> run_again(Directory, Number, Tries - 1)
    end.

signal({Port, _, _}, Name) ->
    case erlang:port_info(Port, os_pid) of
        {os_pid, Pid} ->
            Number = integer_to_list(Pid),
            _ = os:cmd("kill -" ++ Name ++ " " ++ Number),
            %% A multi-threaded process takes a moment to exit, and holds its port and directory until then.
            State = fun() -> string:trim(os:cmd("ps -o state= -p " ++ Number)) end,
            case Name of
                "STOP" -> eventually(fun() -> State() =:= "T" end);
                "KILL" -> eventually(fun() -> lists:member(State(), ["", "Z"]) end);
                _ -> ok
            end;
        undefined -> gone
    end.

%% Pauses the server in the background for `Ms' milliseconds. Pauses may overlap.
pause({Port, _, _}, Ms) ->
    {os_pid, Pid} = erlang:port_info(Port, os_pid),
    Command = io_lib:format("kill -STOP ~b; sleep ~.3f; kill -CONT ~b", [Pid, Ms / 1000, Pid]),
    _ = spawn(fun() -> os:cmd(lists:flatten(Command)) end),
    ok.

%% Returns the address of a server that never responds. It ends with the calling process.
silent() ->
    {ok, Listener} = gen_tcp:listen(0, [{ip, {127, 0, 0, 1}}]),
    {ok, Number} = inet:port(Listener),
    <<"127.0.0.1:", (integer_to_binary(Number))/binary>>.

unique(Prefix) -> Prefix ++ "-" ++ integer_to_list(erlang:unique_integer([positive])).

%% Retries until the call returns `true' or `ok'.
eventually(Call) -> eventually(Call, erlang:monotonic_time(millisecond) + ?HANG_MS).

eventually(Call, DeadlineMs) ->
    IsLate = erlang:monotonic_time(millisecond) > DeadlineMs,
    case Call() of
        Done when Done =:= true; Done =:= ok ->
            ok;
        Other when IsLate ->
            error({never, Other});
        _ ->
            receive
            after 20 -> eventually(Call, DeadlineMs)
            end
    end.
