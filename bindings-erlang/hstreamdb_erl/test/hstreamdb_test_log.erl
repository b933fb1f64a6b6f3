%% A logger handler that forwards events to a process.
-module(hstreamdb_test_log).

-export([log/2]).

log(Event, #{config := Process}) -> Process ! Event.
