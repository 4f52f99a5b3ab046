// Package sweep tests that a passing failure of a store or a hook does no lasting harm. It runs one scenario once for
// each call that the relay and its clients make of them, and has that call fail: once, for 5 s, or after it has taken
// effect. Afterwards everything that was accepted must have arrived in order, nobody may have got in who should not, and
// every reader must still run.
//
//	go test -tags medium ./internal/test/sweep                                # a sample, which TEST_SEED chooses
//	go test -tags long ./internal/test/sweep                                  # one call of each kind, as in CI
//	go test -tags long ./internal/test/sweep -long -timeout 2h                # every call, hooks that hang, outages, 1,000 clients
//	go test -tags long ./internal/test/sweep -v -run Sweep -case '^ban,.*Put' # some cases, with their logs
//
// Calls are of one kind if they have the same caller, method, and bucket or realm. TEST_SEED chooses one for each way of
// failing. A new method of a store, or a new hook, fails the test until the scenario calls it or notCalled gives a reason.
//
// The parts are separate:
//
//   - scenario_test.go, jobs_test.go, pool_test.go, service_test.go and move_test.go are what the people do, through
//     public packages only;
//   - world_test.go starts and stops the relay and the clients;
//   - promises_test.go records what was accepted and what has arrived, and compares the two;
//   - faults_test.go decides which calls fail, and package faulty and hooks_test.go apply that;
//   - sweep_test.go chooses the cases.
package sweep
