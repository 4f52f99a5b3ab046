// Package groups tests that groups, topics and rooms never lose anything silently. The members of a group and their
// devices post, add, remove, leave, promote, join by links, publish and restart at the same time, through public packages
// only, while links are cut and the relay's store fails. A seed chooses the people, the relays and the faults.
//
//	go test -tags medium ./internal/test/groups -v                           # 8 seeds, and how often each exception was used
//	TEST_SEED=1000 go test -tags medium ./internal/test/groups -v -seeds 200 # other seeds; -trace prints every event
//
// The parts are separate:
//
//   - membermodel_test.go, postmodel_test.go and topicmodel_test.go have the rules, and exceptions_test.go has the
//     exceptions that the specification allows;
//   - history_test.go records what has happened, and judge_test.go applies the rules to the record;
//   - world_test.go chooses the relays, and faults_test.go what goes wrong;
//   - device_test.go starts and stops the clients, reader_test.go lets them read, and actions_test.go lets them act;
//   - groups_test.go runs the seeds.
package groups
