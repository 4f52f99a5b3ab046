// Package mail implements the commands that send and receive: send and recv for direct messages and files, pub and
// sub for topics, chat for rooms, dead for a pool's dead jobs, and the commands that block or prefer a sender. Each
// has an options struct and a function that runs it.
package mail

import "github.com/sotto-relay/sotto/cmd/sotto/internal/console"

func tooLarge(what string) error { return console.TooLarge(what, console.MaxMessage) }

// partTimeouts is how many times --timeout a peer gets for one part of a large file. Its link
// cannot be observed, and a part takes 33 s at 64 kbit/s.
const partTimeouts = 2
