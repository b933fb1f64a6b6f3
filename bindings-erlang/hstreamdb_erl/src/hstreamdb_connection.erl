%% @doc A supervised process that owns a named client. Add it to a supervisor:
%%
%% ```
%% hstreamdb_connection:child_spec(#{name => db, url => "hstream://10.0.0.1", options => #{username => "me", password => "..."}})
%% '''
%%
%% Then use its name as the client: `hstreamdb:list_streams(db)'. If it cannot connect, it logs the reason and keeps
%% retrying. Until it is connected, calls exit with `noproc'.
%%
%% {@link child_spec/1} hides the options, because supervisors print child specifications. A hand-written `start =>
%% {hstreamdb_connection, start_link, [Options]}' would expose the password.
-module(hstreamdb_connection).

-export([child_spec/1, start_link/1]).

%% `close_ms' (default 30000) is the timeout for closing. With `when_refused => stop' (default `wait'), the process
%% exits with `{shutdown, Error}' after a non-retryable error, such as a wrong password or option.
-type options() :: #{
    name := hstreamdb_names:name(),
    url := hstreamdb:text(),
    options => hstreamdb:options(),
    when_refused => wait | stop,
    close_ms => non_neg_integer()
}.

-spec child_spec(options()) -> supervisor:child_spec().
child_spec(#{name := Name} = Options) -> hstreamdb_handle_owner:child_spec(?MODULE, Name, Options).

-spec start_link(options() | hstreamdb_secret:hidden()) -> gen_server:start_ret().
start_link(Given) ->
    #{name := Name, url := Url} = Options = hstreamdb_secret:show(Given),
    hstreamdb_handle_owner:start_link(Name, #{
        open => fun(none) -> hstreamdb:connect(Url, maps:get(options, Options, #{})) end,
        close => fun(Client) -> hstreamdb:close(Client, maps:get(close_ms, Options, 30000)) end,
        when_refused => maps:get(when_refused, Options, wait)
    }).
