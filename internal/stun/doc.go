// Package stun implements STUN Binding over TCP (RFC 8489), by which a client learns the address
// that a NAT has given its connection.
//
// It is not available on Android. The library that it uses for the messages has a dependency that
// links there only with a special flag, which every program with a relay would then need.
package stun

import "errors"

// ErrAndroid is the error for any use of STUN on Android.
var ErrAndroid = errors.New("STUN is not available on Android")
