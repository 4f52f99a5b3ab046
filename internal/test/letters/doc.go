// Package letters tests that no letter is lost silently, under any combination of options and faults. Several producers and
// workers act at the same time, through public packages only, and never repeat a call because it has failed. A seed chooses their
// options, the relays and the faults. Only one seed in five sets Config.Durable, and one in three Config.AcceptUnsealed. In a
// third of the seeds, each worker is a pool of two to four clients, and the flag -pools runs only those seeds.
//
//	go test -tags medium ./internal/test/letters -v                           # 12 seeds, and how often each exception was used
//	TEST_SEED=1000 go test -tags medium ./internal/test/letters -v -seeds 200 # other seeds; -trace prints every event
//
// The parts are separate:
//
//   - model_test.go has the rules, and exceptions_test.go all that the specification excepts from them;
//   - poolmodel_test.go has the rules and exceptions for pools, and pool_test.go has their workers, their operator
//     and their additional faults;
//   - history_test.go and tap_test.go record what has happened to each job, and judge_test.go applies the rules to the record;
//   - interrupted_test.go finds the letters that a run has left in its Store while their calls were waiting;
//   - drain_test.go checks the results of Flush, Shutdown and Close;
//   - world_test.go chooses the relays, and faults_test.go and upgrade_test.go what goes wrong;
//   - program_test.go starts and stops the clients, which producer_test.go and worker_test.go use;
//   - letters_test.go runs the seeds.
package letters
