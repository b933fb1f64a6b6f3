%% @private The application callback module.
-module(hstreamdb_app).

-behaviour(application).

-export([start/2, stop/1]).

-spec start(application:start_type(), term()) -> {ok, pid()} | {error, term()}.
start(_Type, _Arguments) ->
    ok = hstreamdb_logs:show_domain(),
    case hstreamdb_sup:start_link() of
        {ok, Supervisor} -> {ok, Supervisor};
        {error, Reason} -> {error, Reason}
    end.

-spec stop(term()) -> ok.
stop(_State) -> ok.
