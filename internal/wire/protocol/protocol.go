// Package protocol has the number that sotto's own programs compare when they meet: a client and its relay, the relays
// of a mesh, and the nodes of a cluster (spec brep.md, "The protocol number"). The SDK has it in handshake.ts.
package protocol

import "errors"

// Number must be raised for a release whose programs must not meet those of the release before it.
const Number = 1

// None stands for the number of a program that states none.
const None = 0

// The results of Check. Each text continues a sentence whose subject is the other program.
var (
	ErrOlder = errors.New("is too old for this program; upgrade it")
	ErrNewer = errors.New("is too new for this program; upgrade this program")
)

// Check returns an error unless another program's number is ours.
func Check(theirs int) error {
	switch {
	case theirs < Number:
		return ErrOlder
	case theirs > Number:
		return ErrNewer
	}
	return nil
}
