%% @private Forwards the core's log lines to `logger', in the domain `[hstreamdb]' with the core's module as `target'.
-module(hstreamdb_logs).

-behaviour(gen_server).

-export([show_domain/0, start_link/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-type state() :: reference() | none.

%% @doc Makes OTP's default handler print the domain `[hstreamdb]'. Its initial filters pass only OTP's own domains and
%% events without a domain. A filter that stops the domain still applies.
-spec show_domain() -> ok.
show_domain() ->
    case logger:get_handler_config(default) of
        {ok, #{filter_default := stop, filters := Filters}} ->
            _ =
                lists:keymember(no_domain, 1, Filters) andalso not lists:keymember(?MODULE, 1, Filters) andalso
                    logger:add_handler_filter(default, ?MODULE, {fun logger_filters:domain/2, {log, sub, [hstreamdb]}}),
            ok;
        _ ->
            ok
    end.

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link(?MODULE, [], []).

%% The state is the reference of the next line.
-spec init([]) -> {ok, state()}.
init([]) -> {ok, next_line()}.

next_line() ->
    case hstreamdb_nif:next_log() of
        Reference when is_reference(Reference) -> Reference;
        %% Another instance of this library already receives the log lines.
        {error, _} -> none
    end.

-spec handle_call(term(), gen_server:from(), state()) -> {reply, {error, unknown_call}, state()}.
handle_call(_Request, _From, State) -> {reply, {error, unknown_call}, State}.

-spec handle_cast(term(), state()) -> {noreply, state()}.
handle_cast(_Message, State) -> {noreply, State}.

-spec handle_info(term(), state()) -> {noreply, state()}.
handle_info({hstreamdb, Reference, {ok, {Level, Target, Message}}}, Reference) ->
    logger:log(level(Level), "~ts", [Message], #{domain => [hstreamdb], target => Target}),
    {noreply, next_line()};
handle_info(_Message, State) ->
    {noreply, State}.

level(warn) -> warning;
level(trace) -> debug;
level(Level) -> Level.
