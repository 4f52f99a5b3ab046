package pairing

import (
	"crypto/hmac"
	"crypto/sha512"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/label"
)

type role byte

const (
	inviter role = 1
	joiner  role = 2
)

func (r role) other() role { return inviter + joiner - r }

const (
	version     = 1
	nonceSize   = 16
	helloHeader = 2 + nonceSize
	maxPurpose  = 64
	tagSize     = 32
)

// errNoPartner means that the peer is not the other side of a code with this number. No guess was used.
var errNoPartner = errors.New("pairing: the peer is not the other side")

type state int

const (
	awaitingHello   state = iota
	awaitingShare         // the joiner
	awaitingAnswer        // the inviter, which has sent its share
	awaitingConfirm       // the joiner, which has sent its share
	confirmed
	failed
)

// An exchange is one side of the messages that prove knowledge of a code (spec pairing.md, "Exchange").
// It does no I/O and reads no clock: the caller sends hello, and then passes each message to receive.
type exchange struct {
	role      role
	code      Code
	purpose   string
	own, peer crypto.PublicKey // These are the keys that the channel has authenticated.
	nonce     [nonceSize]byte  // random
	seed      [scalarSeed]byte // random

	onConfirmed func(peer crypto.PublicKey) // may be nil

	state     state
	attempted bool // our share has been handed out, so the peer has had its one guess
	cpace     *cpace
	key       []byte
}

func (e *exchange) hello() []byte {
	return slices.Concat([]byte{version, byte(e.role)}, e.nonce[:], []byte(e.purpose))
}

// receive returns the reply to a message, which may be nil. An error is final, and is errNoPartner, a
// *PurposeError or ErrWrongCode.
func (e *exchange) receive(message []byte) (reply []byte, err error) {
	state := e.state
	e.state = failed
	switch state {
	case awaitingHello:
		return e.receiveHello(message)
	case awaitingShare:
		return e.receiveShare(message)
	case awaitingAnswer:
		return e.receiveAnswer(message)
	case awaitingConfirm:
		if hmac.Equal(message, e.tag(inviter)) {
			e.confirm()
			return nil, nil
		}
	}
	return nil, ErrWrongCode
}

func (e *exchange) receiveHello(hello []byte) ([]byte, error) {
	if len(hello) < helloHeader || len(hello) > helloHeader+maxPurpose || hello[0] != version || role(hello[1]) != e.role.other() {
		return nil, errNoPartner
	}
	switch purpose := string(hello[helloHeader:]); {
	case purpose == e.purpose:
	case e.role == joiner:
		return nil, &PurposeError{Purpose: purpose}
	default:
		return nil, errNoPartner
	}
	inOrder := func(own, peer []byte) []byte {
		if e.role == inviter {
			return slices.Concat(own, peer)
		}
		return slices.Concat(peer, own)
	}
	channelID := slices.Concat(binary.BigEndian.AppendUint32([]byte(label.Pairing), e.code.number), inOrder(e.own[:], e.peer[:]), []byte(e.purpose))
	e.cpace = newCPace([]byte(e.code.password()), channelID, inOrder(e.nonce[:], hello[2:helloHeader]), e.seed)
	if e.role == joiner {
		e.state = awaitingShare
		return nil, nil
	}
	e.state, e.attempted = awaitingAnswer, true
	return e.cpace.share, nil
}

func (e *exchange) receiveShare(share []byte) ([]byte, error) {
	if e.key = e.cpace.sessionKey(false, share, nil, nil); e.key == nil {
		return nil, ErrWrongCode
	}
	e.state, e.attempted = awaitingConfirm, true
	return slices.Concat(e.cpace.share, e.tag(joiner)), nil
}

func (e *exchange) receiveAnswer(answer []byte) ([]byte, error) {
	if len(answer) != shareSize+tagSize {
		return nil, ErrWrongCode
	}
	if e.key = e.cpace.sessionKey(true, answer[:shareSize], nil, nil); e.key == nil || !hmac.Equal(answer[shareSize:], e.tag(joiner)) {
		return nil, ErrWrongCode
	}
	e.confirm()
	return e.tag(inviter), nil
}

func (e *exchange) confirm() {
	e.state = confirmed
	if e.onConfirmed != nil {
		e.onConfirmed(e.peer)
	}
}

// words returns what the users of both sides can compare, once the exchange is confirmed. There are six, because a joiner
// that knows the code chooses its share last, and can try many.
func (e *exchange) words() string {
	mac := hmac.New(sha512.New, e.key)
	mac.Write([]byte(label.DeviceWords))
	return crypto.PublicKey(mac.Sum(nil)).Fingerprint()
}

// tag returns what a side sends to prove that it has the key.
func (e *exchange) tag(of role) []byte {
	mac := hmac.New(sha512.New, e.key)
	mac.Write(append([]byte(label.PairingConfirm), byte(of)))
	return mac.Sum(nil)[:tagSize]
}
