// Package years simulates the lives of five people with real relays and clients, through the public API. Where package sweep
// makes stores fail, this one lets time pass: cards, rosters, records, links, passes, letters, files, push subscriptions and
// the jobs and requests of a pool expire in every order. model_test.go has what the people have been promised.
//
// A failure prints its steps and the command that repeats them. The seed fixes the steps, but not the order of goroutines.
//
// The tag medium runs 4 years, the tag long about 70, and the flag -long over 1,000. This runs other lives:
//
//	go test -tags long ./internal/test/years -run Chosen -seed 500 -seeds 4 -years 10 # -v prints their steps
//
// With -readers, the groups are read-only. Relays are switched off during most pauses, since their timers would take
// most of the time; -uptime DAYS keeps them running for that many days. A new bucket of the relay's State fails the
// test, unless it is empty two years after its last use or itemsAllowed lists it. To make this check possible, the
// relays of every fourth seed have short lifetimes.
package years
