%% @private Processes that run application callbacks: for events, tokens and addresses. Each exits with its client,
%% producer or consumer. They are `gen_server' processes, because reloading a module kills a process that waits in it.
-module(hstreamdb_listener).

-behaviour(gen_server).

-include_lib("kernel/include/logger.hrl").

-export([events/3, callback/2, dispatch/3, results/1, answers/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-type state() :: fun((term()) -> term()).

%% @doc Starts a process that calls `Function' for every event. A fun of arity 3 is called like
%% `telemetry:execute/3', with the name `[hstreamdb, Source, Event]', the measurements and the other fields. Events are
%% dropped if the fun is too slow.
-spec events(client | producer | consumer, hstreamdb:event_function() | undefined, hstreamdb:absent()) -> pid() | undefined.
events(Source, Function, Absent) -> results(hstreamdb_absent:in_events(Absent, callback(Source, Function))).

%% @doc Returns the fun that {@link events/3} calls with each event.
-spec callback(client | producer | consumer, hstreamdb:event_function() | undefined) -> state() | undefined.
callback(_Source, Function) when Function =:= undefined; is_function(Function, 1) ->
    Function;
callback(Source, Function) when is_function(Function, 3) ->
    fun(#{event := Name} = Event) ->
        Numbers = maps:filter(fun(Key, Value) -> is_measure(Key) andalso is_integer(Value) end, Event),
        Function([hstreamdb, Source, Name], Numbers, maps:without([event | maps:keys(Numbers)], Event))
    end;
callback(producer, _Other) ->
    error({wrong_option, on_batch});
callback(_Source, _Other) ->
    error({wrong_option, on_event}).

is_measure(Key) -> lists:member(Key, [records, bytes, took_us, delay_us, acked, connections, dropped]).

%% @doc Starts a process that calls `Function' with every result.
-spec results(fun((term()) -> term()) | undefined) -> pid() | undefined.
results(undefined) -> undefined;
results(Function) -> start(Function).

%% @doc Starts a process that serves requests with `Function'. Each runs in its own process, so a slow one blocks no
%% other.
-spec answers(fun() | undefined) -> pid() | undefined.
answers(undefined) ->
    undefined;
answers(Function) when is_function(Function, 0); is_function(Function, 1) ->
    start(fun({Question, About}) -> proc_lib:spawn(fun() -> answer(Question, About, Function) end) end);
%% The error omits the value, which may be the token itself.
answers(_Other) ->
    error({wrong_option, token_provider}).

start(Handle) ->
    {ok, Listener} = gen_server:start(?MODULE, Handle, []),
    Listener.

-spec init(state()) -> {ok, state()}.
init(Handle) -> {ok, Handle}.

-spec handle_call(term(), gen_server:from(), state()) -> {reply, {error, unknown_call}, state()}.
handle_call(_Request, _From, Handle) -> {reply, {error, unknown_call}, Handle}.

-spec handle_cast(term(), state()) -> {noreply, state()}.
handle_cast(_Message, Handle) -> {noreply, Handle}.

-spec handle_info(term(), state()) -> {noreply, state()} | {stop, normal, state()}.
handle_info({hstreamdb_notification, Listener, Dropped, What}, Handle) ->
    dispatch(Handle, What, Dropped),
    _ = hstreamdb_nif:notification_handled(Listener),
    {noreply, Handle};
handle_info(hstreamdb_listener_closed, Handle) ->
    {stop, normal, Handle};
handle_info(_Message, Handle) ->
    {noreply, Handle}.

%% @doc Calls an event callback, and logs its exception.
-spec dispatch(state(), term(), non_neg_integer()) -> ok.
dispatch(Handle, What, Dropped) ->
    try
        _ = Handle(with_dropped(What, Dropped)),
        ok
    catch
        Class:Reason:Stack ->
            ?LOG_ERROR(#{msg => "an event callback failed", class => Class, reason => Reason, stacktrace => Stack}, #{
                domain => [hstreamdb]
            })
    end.

with_dropped(Event, Dropped) when is_map(Event), Dropped > 0 -> Event#{dropped => Dropped};
with_dropped(Event, _Dropped) -> Event.

answer(Question, About, Function) ->
    try
        {Texts, ValidMs} = answered(About, Function),
        hstreamdb_nif:answer(Question, Texts, ValidMs, <<>>)
    catch
        Class:Reason ->
            Text = io_lib:format("the callback failed: ~0tp:~0tP", [Class, shown(About, Reason), 20]),
            hstreamdb_nif:answer(Question, [], 0, unicode:characters_to_binary(Text))
    end.

%% The exception of a token provider may contain a token.
shown(token, Reason) -> hstreamdb_secret:outline(Reason);
shown(_About, Reason) -> Reason.

answered(token, Function) ->
    case Function() of
        {Token, Seconds} when is_number(Seconds) -> {[hstreamdb_term:text(Token)], max(1, trunc(Seconds * 1000))};
        Token -> {[hstreamdb_term:text(Token)], 0}
    end;
answered({resolve, Host}, Function) ->
    {[address(Address) || Address <- Function(Host)], 0}.

address(Address) when is_tuple(Address) -> list_to_binary(inet:ntoa(Address));
address(Address) -> hstreamdb_term:text(Address).
