package passwire

import (
	"encoding/json"
	"errors"
	"strconv"
	"strings"
)

// DeviceFeature means that the session can register a device pass.
const DeviceFeature = "device-passes"

// The verbs of a device that offers its identity.
const (
	PutDeviceVerb    = "put_device_pass"
	DeleteDeviceVerb = "delete_device_pass"
)

// The numbers of the codes that have a device pass. They are too many to try out.
const (
	MinDeviceNumber = 100_000_000
	MaxDeviceNumber = 999_999_999
)

const devicePrefix = tokenPrefix + "device."

func isDeviceNumber(number uint32) bool {
	return MinDeviceNumber <= number && number <= MaxDeviceNumber
}

// DeviceToken returns the pass of the code with a number, or "" if such a code has none.
func DeviceToken(number uint32) string {
	if !isDeviceNumber(number) {
		return ""
	}
	return devicePrefix + strconv.Itoa(int(number))
}

// DeviceNumber returns the number in a device pass, or 0 for any other token.
func DeviceNumber(token string) uint32 {
	number, err := strconv.ParseUint(strings.TrimPrefix(token, devicePrefix), 10, 32)
	if err != nil || DeviceToken(uint32(number)) != token {
		return 0
	}
	return uint32(number)
}

// MeetingName returns the game and the service by which the two sides of a code meet (spec pairing.md).
func MeetingName(number uint32) string { return "sotto/pair/1/" + strconv.Itoa(int(number)) }

// A DeviceRequest is a put_device_pass or a delete_device_pass.
type DeviceRequest struct {
	Verb   string `json:"t"`
	Number uint32 `json:"number"`
}

// Encode returns the body of the request.
func (r DeviceRequest) Encode() []byte {
	body, _ := json.Marshal(r) // all its fields can be encoded
	return body
}

var errDeviceNumber = errors.New("invalid field: number must have nine digits")

// DecodeDeviceNumber returns the number of a DeviceRequest.
func DecodeDeviceNumber(body []byte) (uint32, error) {
	var r DeviceRequest
	err := json.Unmarshal(body, &r)
	if err != nil || !isDeviceNumber(r.Number) {
		return 0, errDeviceNumber
	}
	return r.Number, nil
}
