package logs

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/sotto-relay/sotto/frame"
)

// FlagCurrent is the header flag of an APPEND, SNAPSHOT or DELETE whose sender can seal it again. The relay
// refuses such a frame if its epoch is below the roster's. The flag is not stored.
const FlagCurrent = 1 << 3

// FlagFollows is the header flag of an APPEND that was sent before its predecessor was confirmed. The relay refuses
// it if that has failed temporarily. The flag is not stored.
const FlagFollows = 1 << 4

// FlagBased is the header flag of a ROSTER whose ID begins with the serial of the list of admins on which it is based.
const FlagBased = 1 << 3

// NoticeEvent is the type of the event that carries a Notice.
const NoticeEvent = "roster_changed"

// A Notice tells a session that a roster has changed (spec logs.md, "Notices"). If it has only a Group, the
// session's key has been taken off that roster. The zero Notice says that any roster may have changed.
type Notice struct {
	Group  Group
	Roster [16]byte // the id of the new roster
	Epoch  uint32   // Epoch is the epoch of the new roster.
}

// Encode returns the body of the event.
func (n Notice) Encode() []byte {
	switch {
	case n == Notice{}:
		return fmt.Appendf(nil, `{"t":%q}`, NoticeEvent)
	case n == Notice{Group: n.Group}:
		return fmt.Appendf(nil, `{"t":%q,"group":"%x"}`, NoticeEvent, n.Group[:])
	}
	return fmt.Appendf(nil, `{"t":%q,"group":"%x","roster":"%x","epoch":%d}`, NoticeEvent, n.Group[:], n.Roster[:], n.Epoch)
}

// DecodeNotice decodes the body of an event, and ignores the fields that it does not know.
func DecodeNotice(body []byte) (Notice, error) {
	n, err := decodeNotice(body)
	if err != nil {
		return Notice{}, fmt.Errorf("the relay has sent an invalid notice of a roster: %w", err)
	}
	return n, nil
}

func decodeNotice(body []byte) (n Notice, err error) {
	var event frame.Object
	err = event.Parse(body)
	if err != nil || string(event.Text(event.Get("t"))) != NoticeEvent {
		return n, fmt.Errorf(`it must be a JSON object with "t":%q`, NoticeEvent)
	}
	namesRoster := event.Get("roster") != nil || event.Get("epoch") != nil
	if event.Get("group") == nil && !namesRoster {
		return n, nil
	}
	n.Group, err = decodeGroup(&event)
	if err != nil || !namesRoster {
		return n, err
	}
	if !decodeHex(&event, "roster", n.Roster[:]) || n.Roster == [16]byte{} {
		return n, errors.New(`"roster" must have 32 hexadecimal digits, which are not all zero`)
	}
	n.Epoch, err = decodeEpoch(&event)
	return n, err
}

// decodeGroup refuses the zero address, which stands for all groups in a Notice.
func decodeGroup(o *frame.Object) (Group, error) {
	var group Group
	if !decodeHex(o, "group", group[:]) || group == (Group{}) {
		return Group{}, errors.New(`"group" must have 32 hexadecimal digits, which are not all zero`)
	}
	return group, nil
}

func decodeEpoch(o *frame.Object) (uint32, error) {
	epoch, err := strconv.ParseUint(string(o.Get("epoch")), 10, 32)
	if err != nil || epoch == 0 {
		return 0, errors.New(`"epoch" must be an integer from 1 to 4294967295`)
	}
	return uint32(epoch), nil
}
