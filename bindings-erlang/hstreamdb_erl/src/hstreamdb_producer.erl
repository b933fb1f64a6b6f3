%% @doc A supervised process that owns a named producer. Add it to a supervisor:
%%
%% ```
%% hstreamdb_producer:child_spec(#{name => orders, client => db, stream => "orders", options => #{compression => gzip}})
%% '''
%%
%% Then use its name as the producer: `hstreamdb:append(orders, Key, Payload)'. Records do not pass through the process,
%% so any number of processes can append concurrently. On shutdown, it first sends the buffered records, and logs
%% the failures that no caller has seen.
%%
%% While the client is not connected or the stream does not exist, the process logs the reason and waits, and calls exit
%% with `noproc'. If the client's process exits, it waits for the restart.
-module(hstreamdb_producer).

-export([child_spec/1, start_link/1]).

%% `close_ms' (default 30000) is the timeout for sending the remaining records. With
%% `when_refused => stop' (default `wait'), the process exits with `{shutdown, Error}' after a non-retryable error, such
%% as a missing stream.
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
