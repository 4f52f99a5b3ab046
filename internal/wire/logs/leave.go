package logs

import (
	"errors"
	"fmt"

	"github.com/sotto-relay/sotto/frame"
)

// LeaveVerb is the request that records that the session's key has left or refused a group (spec logs.md,
// "Leaving").
const LeaveVerb = "leave_group"

// HasLeftVerb is the request with which the owner or an admin asks whether a listed key has left.
const HasLeftVerb = "has_left"

// LeaveRequest returns the request to leave a group, until the key is added in an epoch after the given one.
func LeaveRequest(group Group, epoch uint32) []byte {
	return fmt.Appendf(nil, `{"t":%q,"group":"%x","epoch":%d}`, LeaveVerb, group[:], epoch)
}

// DecodeLeaveRequest returns the fields of a request with LeaveVerb.
func DecodeLeaveRequest(request *frame.Object) (group Group, epoch uint32, err error) {
	group, err = decodeGroup(request)
	if err != nil {
		return Group{}, 0, err
	}
	epoch, err = decodeEpoch(request)
	return group, epoch, err
}

// HasLeftRequest returns the request that asks whether key has left a group.
func HasLeftRequest(group Group, key [32]byte) []byte {
	return fmt.Appendf(nil, `{"t":%q,"group":"%x","key":"%x"}`, HasLeftVerb, group[:], key[:])
}

// DecodeHasLeftRequest returns the fields of a request with HasLeftVerb.
func DecodeHasLeftRequest(request *frame.Object) (group Group, key [32]byte, err error) {
	group, err = decodeGroup(request)
	if err != nil {
		return Group{}, key, err
	}
	if !decodeHex(request, "key", key[:]) {
		return Group{}, [32]byte{}, errors.New(`"key" must have 64 hexadecimal digits`)
	}
	return group, key, nil
}

// EncodeHasLeft returns the answer to HasLeftVerb.
func EncodeHasLeft(left bool) []byte {
	return fmt.Appendf(nil, `{"t":%q,"left":%t}`, HasLeftVerb, left)
}

// DecodeHasLeft decodes the answer to HasLeftVerb, and ignores the fields that it does not know.
func DecodeHasLeft(body []byte) (bool, error) {
	var answer frame.Object
	err := answer.Parse(body)
	if err == nil && string(answer.Text(answer.Get("t"))) == HasLeftVerb {
		left, ok := answer.Get("left").Bool()
		if ok {
			return left, nil
		}
	}
	return false, fmt.Errorf(`the relay has sent an invalid answer: it must be a JSON object with "t":%q and a boolean "left"`,
		HasLeftVerb)
}
