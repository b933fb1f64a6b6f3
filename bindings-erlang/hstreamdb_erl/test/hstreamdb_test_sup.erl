%% A typical application supervisor, for tests.
-module(hstreamdb_test_sup).

-behaviour(supervisor).

-export([start_link/1, init/1]).

start_link(Specs) -> supervisor:start_link(?MODULE, Specs).

init(Specs) -> {ok, {#{strategy => one_for_one, intensity => 10, period => 10}, Specs}}.
