%% A TCP proxy that simulates a partition: it breaks open connections and blocks new ones.
-module(hstreamdb_link).

-export([start/1, stop/1, cut/1, heal/1, port/1]).

%% Starts a proxy to a local port.
start(To) ->
    Self = self(),
    Link = spawn_link(fun() ->
        process_flag(trap_exit, true),
        {ok, Listener} = gen_tcp:listen(0, [binary, {active, false}, {ip, {127, 0, 0, 1}}, {nodelay, true}, {backlog, 64}]),
        {ok, Port} = inet:port(Listener),
        Self ! {self(), Port},
        Link = self(),
        spawn_link(fun() -> accept(Listener, Link) end),
        loop(To, [], true)
    end),
    receive
        {Link, Port} -> {Link, Port}
    end.

port({_, Port}) -> Port.

stop({Link, _}) ->
    unlink(Link),
    exit(Link, kill).

cut(Link) -> call(Link, cut).

heal(Link) -> call(Link, heal).

call({Link, _}, Request) ->
    Link ! {Request, self()},
    receive
        {Link, done} -> ok
    end.

accept(Listener, Link) ->
    {ok, Socket} = gen_tcp:accept(Listener),
    ok = gen_tcp:controlling_process(Socket, Link),
    Link ! {accepted, Socket},
    accept(Listener, Link).

loop(To, Pipes, IsUp) ->
    receive
        {accepted, Socket} when IsUp ->
            {ok, Other} = gen_tcp:connect({127, 0, 0, 1}, To, [binary, {active, false}, {nodelay, true}]),
            Ends = [{Socket, Other}, {Other, Socket}],
            loop(To, [pipe(From, Into) || {From, Into} <- Ends] ++ Pipes, IsUp);
        {accepted, Socket} ->
            gen_tcp:close(Socket),
            loop(To, Pipes, IsUp);
        {cut, Caller} ->
            [gen_tcp:close(Socket) || {_, Socket} <- Pipes],
            Caller ! {self(), done},
            loop(To, [], false);
        {heal, Caller} ->
            Caller ! {self(), done},
            loop(To, Pipes, true);
        {'EXIT', Pipe, _} ->
            loop(To, lists:keydelete(Pipe, 1, Pipes), IsUp)
    end.

pipe(From, Into) -> {spawn_link(fun() -> copy(From, Into) end), From}.

copy(From, Into) ->
    case gen_tcp:recv(From, 0) of
        {ok, Bytes} ->
            _ = gen_tcp:send(Into, Bytes),
            copy(From, Into);
        {error, _} ->
            gen_tcp:close(Into)
    end.
