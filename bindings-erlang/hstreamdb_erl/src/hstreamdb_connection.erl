%% @doc A process that keeps a client connected, for supervisors:
%%
%% ```
%% hstreamdb_connection:child_spec(#{name => db, url => "hstream://10.0.0.1", options => #{username => "me", password => "..."}})
%% '''
%%
%% Its name then stands for the client: `hstreamdb:list_streams(db)'. While it cannot connect it goes on trying and the log says why;
%% calls exit with `noproc' until it can.
%%
%% {@link child_spec/1} hides the options, because supervisors print their specifications. In a specification of your own,
%% `start => {hstreamdb_connection, start_link, [Options]}' would show the password.
-module(hstreamdb_connection).

-export([child_spec/1, start_link/1]).

%% `close_ms' (30000) bounds closing. `when_refused' (`wait') is `stop' for a process that ends with `{shutdown, Error}' when another
%% try may not help, for example with a wrong password or option.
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
