// Package years simulates the lives of five people with real relays and clients, through the public API. Where package sweep
// makes stores fail, this one lets time pass: cards, rosters, records, links, passes, letters, files and push subscriptions
// expire in every order. model_test.go has what the people have been promised.
//
// A failure prints its steps and the command that repeats them. The seed fixes the steps, but not the order of goroutines.
package years
