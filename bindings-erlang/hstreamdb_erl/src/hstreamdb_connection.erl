%% @doc A supervised process that owns a named client. Add it to a supervisor:
%%
%% ```
%% hstreamdb_connection:child_spec(#{name => db, url => "hstream://10.0.0.1"})
%% '''
%%
%% Then use its name as the client: `hstreamdb:list_streams(db)'. If it cannot connect, it logs the reason and keeps
%% retrying. While it connects or restarts, a call waits for up to `total_timeout_ms', and then fails with `unavailable'.
%% An invalid URL or option ends the process, except for a TLS file that it cannot read yet.
%%
%% `setup' creates the resources that the application needs, as soon as a server is up:
%%
%% ```
%% setup => fun(Client) -> hstreamdb:create_queue(Client, "emails") end
%% '''
%%
%% Calls by name wait for it, so it must use its argument. If it returns `{error, Error}' or fails to match one, the process
%% retries as after a failed connect. Any other exception ends the process. It runs again after each restart.
%%
%% {@link child_spec/1} hides the options, because supervisors print child specifications. A hand-written `start =>
%% {hstreamdb_connection, start_link, [Options]}' would expose the password.
-module(hstreamdb_connection).

-export([child_spec/1, start_link/1]).

%% `close_ms' (default 30000) is the timeout for closing. With `when_refused => stop' (default `wait'), the process
%% exits with `{shutdown, Error}' after a non-retryable error, such as a wrong password. A keyword list works too.
-type options() :: [{atom(), term()}] | #{
    name := hstreamdb_names:name(),
    url := hstreamdb:text(),
    options => hstreamdb:options(),
    setup => fun((hstreamdb:client()) -> term()),
    when_refused => wait | stop,
    close_ms => timeout()
}.

%% @doc Returns the child specification of the client's process, for a supervisor.
-spec child_spec(options()) -> supervisor:child_spec().
child_spec(Given) ->
    Options = hstreamdb_options:to_map(Given),
    hstreamdb_handle_owner:child_spec(?MODULE, hstreamdb_options:required(name, Options), Options).

%% @doc Starts the client's process, linked to the caller. Under a supervisor, use {@link child_spec/1}.
-spec start_link(options() | hstreamdb_secret:hidden()) -> gen_server:start_ret().
start_link(Given) ->
    Options = hstreamdb_options:of_process(?MODULE, [name, url, setup], Given),
    [Name, Url] = [hstreamdb_options:required(Each, Options) || Each <- [name, url]],
    Setup = maps:get(setup, Options, fun(_Client) -> ok end),
    is_function(Setup, 1) orelse error({wrong_option, setup, "use a fun that takes the client"}),
    hstreamdb_handle_owner:start_link(Name, #{
        open => fun(none) -> set_up(hstreamdb:connect(Url, maps:get(options, Options, #{})), Setup) end,
        close => fun(Client) -> hstreamdb:close(Client, maps:get(close_ms, Options)) end,
        wait_ms => hstreamdb_options:timeout(total_timeout_ms, maps:get(options, Options, #{}), 30000),
        absent => hstreamdb_absent:from_options(maps:get(options, Options, #{})),
        when_refused => maps:get(when_refused, Options, wait)
    }).

set_up({ok, Client}, Setup) ->
    case run(Setup, Client) of
        {error, Reason} ->
            _ = hstreamdb:close(Client),
            setup_error(Reason);
        _ ->
            {ok, Client}
    end;
set_up(Error, _Setup) ->
    Error.

run(Setup, Client) ->
    try
        Setup(Client)
    catch
        error:{badmatch, {error, _} = Error} ->
            Error;
        Class:Reason:Stack ->
            hstreamdb_reply:invalid("~ts", [hstreamdb_exception:format(Class, Reason, hstreamdb_secret:without_arguments(Stack))])
    end.

setup_error(#{kind := _, retryable := _, message := Message} = Error) -> {error, Error#{message := <<"setup failed: ", Message/binary>>}};
setup_error(Reason) -> hstreamdb_reply:failed(failed_precondition, <<"setup failed: ", (hstreamdb_term:reason(Reason))/binary>>, false).
