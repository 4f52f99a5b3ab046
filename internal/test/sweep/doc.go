// Package sweep tests that a passing failure of a store or a hook does no lasting harm. It runs one scenario once for
// each call that the relay and its clients make of them, and has that call fail.
//
// The parts are separate:
//
//   - scenario_test.go, jobs_test.go and move_test.go are what the people do, through public packages only;
//   - world_test.go starts and stops the relay and the clients;
//   - promises_test.go records what was accepted and what has arrived, and compares the two;
//   - faults_test.go decides which calls fail, and package faulty and hooks_test.go apply that;
//   - sweep_test.go chooses the cases.
package sweep
