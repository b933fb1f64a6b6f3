%% A stream with a subscription and a dead-letter stream for each test, and a record handler that calls a fun.
-module(hstreamdb_queue).

-behaviour(hstreamdb_consumer).

-include("hstreamdb_deadlines.hrl").

-export([suite/1, new/2, new/3, jobs/2, append/2, start/3, finish/1, await/1, assert_quiet/1, read/3, dead_letters/2, rows/1]).
-export([init/1, handle_record/2]).

init(Function) -> {ok, Function}.

%% The fun returns a result without the state, as a tuple or an atom.
handle_record(Record, Function) ->
    case Function(Record) of
        Tag when is_atom(Tag) -> {Tag, Function};
        Result -> erlang:append_element(Result, Function)
    end.

%% Runs each test in its own process, with the URL of a shared server.
suite(Tests) ->
    Start = fun() ->
        {ok, _} = application:ensure_all_started(hstreamdb_erl),
        %% Handlers fail on purpose here.
        ok = logger:update_handler_config(default, level, none),
        hstreamdb_server:start()
    end,
    Stop = fun(Server) ->
        hstreamdb_server:stop(Server),
        ok = application:stop(hstreamdb_erl),
        logger:update_handler_config(default, level, all)
    end,
    {setup, Start, Stop, fun({_, _, Url}) ->
        [{timeout, ?TEST_SECS, {spawn, {Title, fun() -> Test(Url) end}}} || {Title, Test} <- Tests]
    end}.

new(Url, Settings) -> new(Url, #{}, Settings).

%% The stream and the subscription have the same name.
new(Url, ClientOptions, Settings) ->
    [Name, Dead] = [list_to_binary(hstreamdb_server:unique(Prefix)) || Prefix <- ["queue", "dead"]],
    {ok, Client} = hstreamdb:connect(Url, ClientOptions),
    [ok = hstreamdb:create_stream(Client, Stream) || Stream <- [Name, Dead]],
    Defaults = #{max_deliveries => 5, dead_letter_stream => Dead},
    ok = hstreamdb:create_subscription(Client, Name, Name, maps:merge(Defaults, Settings)),
    #{client => Client, name => Name, dead => Dead}.

%% Like `new/3', for a job queue that makes one attempt.
jobs(Url, ClientOptions) ->
    Name = list_to_binary(hstreamdb_server:unique("jobs")),
    {ok, Client} = hstreamdb:connect(Url, ClientOptions),
    {ok, #{dead_letter_stream := Dead}} = hstreamdb:create_queue(Client, Name, #{max_deliveries => 1}),
    #{client => Client, name => Name, dead => Dead}.

%% Appends one batch.
append(#{client := Client, name := Name}, Payloads) ->
    {ok, _} = hstreamdb:append_many(Client, Name, [{<<"k">>, Payload} || Payload <- Payloads]),
    ok.

start(#{client := Client, name := Name}, Options, Function) ->
    Defaults = #{client => Client, subscription => Name, module => ?MODULE, argument => Function},
    {ok, Process} = hstreamdb_consumer:start_link(maps:merge(Defaults, Options)),
    Process.

finish(#{client := Client}) -> ok = hstreamdb:close(Client).

%% Returns the content of the next message `{Tag, Content}'.
await(Tag) ->
    receive
        {Tag, Content} -> Content
    after ?HANG_MS -> error({missing, Tag})
    end.

%% Fails if a message with the tag arrives soon.
assert_quiet(Tag) ->
    receive
        Message when element(1, Message) =:= Tag -> error({unexpected, Message})
    after 200 -> ok
    end.

%% Waits for at least `Count' records of a stream.
read(#{client := Client}, Stream, Count) ->
    {ok, Reader} = hstreamdb:stream_reader(Client, Stream, #{}),
    Records = read(Reader, Count),
    ok = hstreamdb:close_reader(Reader),
    Records.

read(_Reader, Count) when Count =< 0 ->
    [];
read(Reader, Count) ->
    {ok, Records} = hstreamdb:read(Reader, ?HANG_MS),
    Records ++ read(Reader, Count - length(Records)).

%% Returns the payloads and reasons of the dead letters, ordered by payload.
dead_letters(#{dead := Dead} = Queue, Count) ->
    lists:sort([
        {Payload, maps:get(<<"dead-letter-reason">>, Attributes, none)}
     || #{payload := Payload, attributes := Attributes} <- read(Queue, Dead, Count)
    ]).

%% Returns the rows of a result of `hstreamdb:execute/4'.
rows({ok, #{rows := Rows}}) -> {ok, Rows};
rows({error, _} = Error) -> Error.
