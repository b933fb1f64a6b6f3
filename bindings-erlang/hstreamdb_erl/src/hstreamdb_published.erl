%% @private Named producers and readers with the options and results of the upstream `hstreamdb_erl' 0.5. They run under
%% this application's supervisor. A producer queues records in its process until it has connected.
-module(hstreamdb_published).

-behaviour(gen_server).

-export([start_producer/2, stop_producer/1, producer_options/2, is_producer/1]).
-export([append/2, append_sync/3, append_flush/3, flush/1]).
-export([start_reader/2, stop_reader/1, wait_for_reader/1, read_key/3, read_key/4]).
-export([start_link/2, init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2, format_status/1]).

-define(MAX_RECORDS, 100).
-define(MAX_BATCHES, 500).
-define(INTERVAL_MS, 3000).
-define(STOP_MS, 5000).

-record(state, {
    name :: term(),
    options :: hstreamdb_secret:hidden(),
    %% Records accepted before the producer is open, newest first.
    queue = [] :: [[tuple()]],
    queued = 0 :: non_neg_integer(),
    %% Whether a flush was requested before the producer was open.
    flushes = false :: boolean(),
    retry = hstreamdb_retry:new() :: hstreamdb_retry:t(),
    open :: {reference(), reference()} | undefined
}).

-spec start_producer(hstreamdb_names:name(), map()) -> ok | {error, term()}.
start_producer(Name, Options) ->
    case missing(Options) of
        none ->
            Spec = #{
                id => {producer, Name},
                start => {?MODULE, start_link, [Name, hstreamdb_secret:hide(Options)]},
                shutdown => maps:get(stop_timeout, Options, ?STOP_MS) + 2 * ?STOP_MS
            },
            started(hstreamdb_sup:start_named(Spec));
        Option ->
            {error, {missing_option, Option}}
    end.

%% Returns a required option that is missing, or `none'.
missing(Options) when not is_map_key(stream, Options) -> stream;
missing(#{client_options := #{url := _}}) -> none;
missing(#{mgr_client_options := #{url := _}}) -> none;
missing(_Options) -> client_options.

started({ok, _}) -> ok;
started({error, {already_started, _}} = Error) -> Error;
started({error, already_present}) -> {error, already_present};
started({error, Reason}) -> {error, Reason}.

-spec stop_producer(hstreamdb_names:name()) -> ok.
stop_producer(Name) -> hstreamdb_sup:stop_named({producer, Name}).

%% @doc Translates the options of the older `start_producer/3' to those of `start_producer/2'.
-spec producer_options(hstreamdb_client:t(), map() | [{atom(), term()}]) -> map().
producer_options(Client, Given) ->
    Options = hstreamdb_client:to_map(Given),
    Top = maps:with([stream], Options),
    Top#{
        client_options => hstreamdb_client:options(Client),
        buffer_options => maps:with([callback, interval, max_records, max_batches, compression_type], Options),
        writer_options => maps:with([grpc_timeout], Options)
    }.

-spec is_producer(hstreamdb:producer()) -> boolean().
is_producer(Handle) when is_reference(Handle); is_map_key(handle, Handle) -> false;
is_producer(Name) ->
    case hstreamdb_names:find(Name) of
        {ok, {published, _}} -> true;
        _ -> false
    end.

%% @doc Queues one or more records. `ok' means that they were accepted; the callback receives each outcome.
-spec append(hstreamdb_names:name(), hstreamdb:record() | [hstreamdb:record()]) -> ok | {error, term()}.
append(Name, Records) ->
    case hstreamdb_codec:encode_records(undefined, listed(Records)) of
        {ok, Encoded} -> append_converted(Name, lists:map(fun hstreamdb_term:record/1, Encoded));
        {error, _} = Error -> reason(Error)
    end.

append_converted(Name, Encoded) ->
    case hstreamdb_names:handle(Name) of
        {published, Producer} when is_reference(Producer) -> append_with_callback(Producer, Encoded);
        {published, opening} -> call(Name, {append, Encoded})
    end.

listed(Records) when is_list(Records) -> Records;
listed(Record) -> [Record].

append_with_callback(Producer, Encoded) ->
    case hstreamdb_nif:append_no_reply_small(Producer, Encoded) of
        busy -> reason(hstreamdb_nif:append_no_reply(Producer, Encoded));
        Submitted -> reason(Submitted)
    end.

-spec append_sync(hstreamdb_names:name(), hstreamdb:record(), timeout()) ->
    {ok, hstreamdb_client:hrecord_id()} | {error, term()}.
append_sync(Name, Record, TimeoutMs) ->
    append_one(Name, Record, TimeoutMs, fun(_Producer) -> ok end).

-spec append_flush(hstreamdb_names:name(), hstreamdb:record(), timeout()) ->
    {ok, hstreamdb_client:hrecord_id()} | {error, term()}.
append_flush(Name, Record, TimeoutMs) ->
    Key =
        case Record of
            #{key := Received} -> Received;
            _ -> element(1, Record)
        end,
    append_one(Name, Record, TimeoutMs, fun(Producer) ->
        hstreamdb_reply:ignore(hstreamdb_nif:flush_key(Producer, hstreamdb_term:key(Key)))
    end).

%% The timeout includes the wait for the producer to open.
append_one(Name, Record, TimeoutMs, Then) ->
    Start = erlang:monotonic_time(millisecond),
    case {hstreamdb_codec:encode_records(undefined, [Record]), await(Name, TimeoutMs)} of
        {{ok, Records}, {ok, Producer}} ->
            case hstreamdb_appending:submit(Producer, Records) of
                {ok, Reference} ->
                    ok = Then(Producer),
                    id(hstreamdb_reply:await(Reference, time_left(TimeoutMs, Start)));
                {error, _} = Error ->
                    reason(Error)
            end;
        {{ok, _}, Error} ->
            Error;
        {Error, _} ->
            reason(Error)
    end.

await(Name, Wait) ->
    case hstreamdb_handles:await(Name, Wait) of
        {error, #{kind := unavailable}} -> {error, timeout};
        Result -> reason(Result)
    end.

time_left(infinity, _Start) -> infinity;
time_left(TimeoutMs, Start) -> max(0, Start + TimeoutMs - erlang:monotonic_time(millisecond)).

id({ok, [Id]}) -> {ok, hstreamdb_client:id_to_map(Id)};
id({error, _} = Error) -> reason(Error).

reason({error, Error}) -> {error, hstreamdb_client:error_reason(Error)};
reason(Other) -> Other.

-spec flush(hstreamdb_names:name()) -> ok.
flush(Name) ->
    case hstreamdb_names:handle(Name) of
        {published, opening} -> gen_server:cast({via, hstreamdb_names, Name}, flush);
        {published, Producer} -> start_flush(Producer)
    end.

start_flush(Producer) -> hstreamdb_reply:ignore(hstreamdb_nif:flush(Producer)).

call(Name, Request) -> gen_server:call({via, hstreamdb_names, Name}, Request, infinity).

-spec start_reader(term(), map() | [{atom(), term()}]) -> ok | {error, term()}.
start_reader(Name, Options) ->
    Given = hstreamdb_client:to_map(Options),
    case missing(Given) of
        none -> start_reader_of(Name, Given);
        Option -> {error, {missing_option, Option}}
    end.

start_reader_of(Name, #{stream := Stream} = Options) ->
    Open = fun(none) ->
        {Url, Core} = hstreamdb_client:core_options(client_options(Options)),
        case hstreamdb_core:connect(Url, Core) of
            {ok, Client} -> {ok, {reader, Client, Stream}};
            {error, _} = Error -> Error
        end
    end,
    Close = fun({reader, Client, _}) -> hstreamdb_core:close(Client, ?STOP_MS) end,
    Spec = #{open => Open, close => Close, when_refused => always_wait},
    Start = {hstreamdb_handle_owner, start_link, [{reader, Name}, Spec]},
    started(hstreamdb_sup:start_named(#{id => {reader, Name}, start => Start, shutdown => 2 * ?STOP_MS})).

client_options(#{client_options := Options}) -> Options;
client_options(#{mgr_client_options := Options}) -> Options.

-spec stop_reader(term()) -> ok.
stop_reader(Name) -> hstreamdb_sup:stop_named({reader, Name}).

-spec wait_for_reader(term()) -> ok.
wait_for_reader(Name) ->
    case hstreamdb_handles:await({reader, Name}, infinity) of
        {ok, _} -> ok;
        {error, _} -> exit({noproc, Name})
    end.

-spec read_key(term(), hstreamdb:text(), hstreamdb_client:limits()) ->
    {ok, [hstreamdb_client:hrecord()]} | {error, term()}.
read_key(Name, Key, Limits) ->
    Collect = fun
        (eos, Records) -> lists:reverse(Records);
        (Record, Records) -> [Record | Records]
    end,
    read_key(Name, Key, Limits, {Collect, []}).

-spec read_key(term(), hstreamdb:text(), hstreamdb_client:limits(), {hstreamdb_client:fold(), term()}) ->
    {ok, term()} | {error, term()}.
read_key(Name, Key, Limits, {Fun, Acc}) ->
    case await({reader, Name}, default) of
        {ok, {reader, Client, Stream}} ->
            hstreamdb_client:fold_key_read_gstream(#{name => Name, options => #{url => ""}, handle => Client}, Stream, Key, Limits, Fun, Acc);
        {error, _} = Error ->
            Error
    end.

-spec start_link(hstreamdb_names:name(), hstreamdb_secret:hidden()) -> gen_server:start_ret().
start_link(Name, Options) -> gen_server:start_link({via, hstreamdb_names, Name}, ?MODULE, {Name, Options}, []).

-spec init({hstreamdb_names:name(), hstreamdb_secret:hidden()}) -> {ok, #state{}}.
init({Name, Options}) ->
    process_flag(trap_exit, true),
    logger:set_process_metadata(#{domain => [hstreamdb], name => Name}),
    ok = hstreamdb_names:set_handle(Name, {published, opening}),
    ok = open(Options),
    {ok, #state{name = Name, options = Options}}.

%% Opens in a separate process, so that this one can accept records in the meantime.
open(Options) ->
    Self = self(),
    _ = proc_lib:spawn_link(fun() ->
        Self ! {opened, hstreamdb_retry:attempt(fun() -> opened(hstreamdb_secret:show(Options)) end)}
    end),
    ok.

opened(#{stream := Stream} = Options) ->
    {Url, Core} = hstreamdb_client:core_options(client_options(Options)),
    case hstreamdb_core:connect(Url, Core) of
        {ok, Client} ->
            Opened = hstreamdb_nif:producer(
                hstreamdb_nif:upstream_client(Client),
                hstreamdb_term:text(Stream),
                hstreamdb_term:options(core_options(Options)),
                undefined,
                hstreamdb_listener:results(results(Stream, callback(Options)))
            ),
            case hstreamdb_reply:call(Opened) of
                {ok, Producer} ->
                    {ok, {Client, Producer}};
                {error, _} = Error ->
                    _ = hstreamdb_core:close(Client, ?STOP_MS),
                    Error
            end;
        {error, _} = Error ->
            Error
    end.

callback(Options) -> maps:get(callback, hstreamdb_client:to_map(maps:get(buffer_options, Options, #{})), undefined).

core_options(Options) ->
    Buffer = hstreamdb_client:to_map(maps:get(buffer_options, Options, #{})),
    Writer = hstreamdb_client:to_map(maps:get(writer_options, Options, #{})),
    #{
        batch_max_records => maps:get(max_records, Buffer, ?MAX_RECORDS),
        batch_max_age_ms => maps:get(interval, Buffer, ?INTERVAL_MS),
        flow_control_records => flow(Buffer),
        compression => maps:get(compression_type, Buffer, none),
        delivery_timeout_ms => maps:get(batch_reap_timeout, Buffer, undefined),
        request_timeout_ms => maps:get(grpc_timeout, Writer, undefined)
    }.

flow(Buffer) -> maps:get(max_records, Buffer, ?MAX_RECORDS) * maps:get(max_batches, Buffer, ?MAX_BATCHES).

%% Calls the callback for each record that `append' accepted.
results(_Stream, undefined) ->
    undefined;
results(Stream, Callback) ->
    fun(Results) ->
        lists:foreach(fun(Result) -> apply_callback(Callback, {{flush, Stream, 1}, result(Result)}) end, Results)
    end.

result(Error) when is_map(Error) -> {error, hstreamdb_client:error_reason(Error)};
result(Id) -> {ok, hstreamdb_client:id_to_map(Id)}.

apply_callback({Module, Function}, Result) -> Module:Function(Result);
apply_callback({Module, Function, Arguments}, Result) -> apply(Module, Function, [Result | Arguments]);
apply_callback(Function, Result) -> Function(Result).

-spec handle_call({append, [tuple()]}, gen_server:from(), #state{}) -> {reply, term(), #state{}}.
handle_call({append, Records}, _From, #state{open = {_, Producer}} = State) ->
    {reply, append_with_callback(Producer, Records), State};
handle_call({append, Records}, _From, #state{queue = Queue, queued = Queued, options = Options} = State) ->
    Buffer = hstreamdb_client:to_map(maps:get(buffer_options, hstreamdb_secret:show(Options), #{})),
    case Queued + length(Records) > flow(Buffer) of
        true -> {reply, {error, {queue_full, Queued}}, State};
        false -> {reply, ok, State#state{queue = [Records | Queue], queued = Queued + length(Records)}}
    end.

-spec handle_cast(flush, #state{}) -> {noreply, #state{}}.
handle_cast(flush, #state{open = undefined} = State) ->
    {noreply, State#state{flushes = true}};
handle_cast(flush, #state{open = {_, Producer}} = State) ->
    ok = start_flush(Producer),
    {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}} | {stop, term(), #state{}}.
handle_info({opened, {ok, {_, Producer} = Open}}, #state{name = Name, queue = Queue, flushes = Flushes} = State) ->
    %% Submit the queued records in order, before any new ones.
    _ = [append_with_callback(Producer, Records) || Records <- lists:reverse(Queue)],
    ok = hstreamdb_names:set_handle(Name, {published, Producer}),
    _ = Flushes andalso start_flush(Producer),
    {noreply, State#state{open = Open, queue = [], queued = 0}};
handle_info({opened, {error, Error}}, #state{retry = Retry} = State) ->
    {again, Next, _} = hstreamdb_retry:failed(Error, always_wait, Retry),
    {noreply, State#state{retry = Next}};
handle_info({hstreamdb_retry, open}, #state{options = Options} = State) ->
    ok = open(Options),
    {noreply, State};
handle_info({'EXIT', _, normal}, State) ->
    {noreply, State};
handle_info({'EXIT', _, Reason}, State) ->
    {stop, Reason, State};
handle_info(_Message, State) ->
    {noreply, State}.

-spec terminate(term(), #state{}) -> ok.
terminate(_Reason, #state{name = Name} = State) ->
    ok = close(State),
    %% The registry may learn of the exit only after `stop_producer/1' has returned.
    hstreamdb_names:unset_handle(Name).

close(#state{open = undefined, queue = Queue, options = Options}) ->
    #{stream := Stream} = Shown = hstreamdb_secret:show(Options),
    case callback(Shown) of
        undefined -> ok;
        Callback -> [apply_callback(Callback, {{flush, Stream, 1}, {error, terminating}}) || Records <- Queue, _ <- Records]
    end,
    ok;
close(#state{open = {Client, Producer}, options = Options}) ->
    _ = hstreamdb_core:close_producer(Producer, maps:get(stop_timeout, hstreamdb_secret:show(Options), ?STOP_MS)),
    _ = hstreamdb_core:close(Client, ?STOP_MS),
    ok.

%% Omits the queued records from crash reports and `sys:get_status/1'.
-spec format_status(gen_server:format_status()) -> gen_server:format_status().
format_status(Status) -> maps:map(fun shown/2, Status).

shown(state, #state{} = State) -> State#state{queue = []};
shown(message, {append, Records}) -> {append, length(Records)};
shown(_Key, Value) -> Value.
