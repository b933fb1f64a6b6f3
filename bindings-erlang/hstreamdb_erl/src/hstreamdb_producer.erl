%% @doc A process that keeps a producer open, for supervisors:
%%
%% ```
%% hstreamdb_producer:child_spec(#{name => orders, client => db, stream => "orders", options => #{compression => gzip}})
%% '''
%%
%% Its name then stands for the producer: `hstreamdb:append(orders, Key, Payload)'. Records do not pass through the process, so any
%% number of processes can append at the same time. When the supervisor stops it, what was appended is sent first.
%%
%% While the client is not connected or the stream does not exist, the process waits and the log says so; calls by its name exit with
%% `noproc'. It also waits when the client's process has ended, and goes on with the next one.
-module(hstreamdb_producer).

-export([child_spec/1, start_link/1]).

%% `close_ms' (30000) bounds sending what is left. `when_refused' (`wait') is `stop' for a process that ends with `{shutdown, Error}'
%% when another try may not help, for example without the stream.
-type options() :: #{
    name := hstreamdb_names:name(),
    client := hstreamdb:client(),
    stream := hstreamdb:text(),
    options => hstreamdb:options(),
    when_refused => wait | stop,
    close_ms => non_neg_integer()
}.

-spec child_spec(options()) -> supervisor:child_spec().
child_spec(#{name := Name} = Options) -> hstreamdb_handle_owner:child_spec(?MODULE, Name, Options).

-spec start_link(options() | hstreamdb_secret:hidden()) -> gen_server:start_ret().
start_link(Given) ->
    #{name := Name, client := Client, stream := Stream} = Options = hstreamdb_secret:show(Given),
    hstreamdb_handle_owner:start_link(Name, #{
        needs => Client,
        open => fun(Handle) -> hstreamdb:producer(Handle, Stream, maps:get(options, Options, #{})) end,
        close => fun(Producer) -> hstreamdb:close_producer(Producer, maps:get(close_ms, Options, 30000)) end,
        when_refused => maps:get(when_refused, Options, wait)
    }).
