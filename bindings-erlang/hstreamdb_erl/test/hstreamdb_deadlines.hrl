%% The only upper bound on a wait: a test that reaches it has hung.
-define(HANG_MS, 120000).
%% EUnit's limit for a test. It is later, so that the wait that hung reports the failure.
-define(TEST_SECS, (2 * ?HANG_MS div 1000)).
%% A value for a timer of the client that must not fire during a test.
-define(NEVER_MS, 3600000).
