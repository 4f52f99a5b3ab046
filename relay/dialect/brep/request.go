package brep

import (
	"strconv"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay"
)

// What a REQUEST can be refused with beside what the relay says. None is changed.
var (
	errUnknownVerb   = &relay.Refusal{Code: relay.CodeUnknownVerb}
	errTooLong       = &relay.Refusal{Code: relay.CodeTooLarge, Reason: "request too large"}
	errNoRequest     = &relay.Refusal{Code: relay.CodeMalformed, Reason: "not a request"}
	errRooms         = &relay.Refusal{Code: relay.CodeQuota, Reason: "too many rooms"}
	errRoomFull      = &relay.Refusal{Code: relay.CodeQuota, Reason: "room full"}
	errGames         = &relay.Refusal{Code: relay.CodeQuota, Reason: "too many games"}
	errSubscriptions = &relay.Refusal{Code: relay.CodeQuota, Reason: "too many subscriptions"}
	errBlocks        = &relay.Refusal{Code: relay.CodeQuota, Reason: "too many blocked keys"}
	errCard          = &relay.Refusal{Code: relay.CodeMalformed, Reason: "not a card"}
	errCardTime      = &relay.Refusal{Code: relay.CodeExpired, Reason: "card is not valid now"}
	errCardSignature = &relay.Refusal{Code: relay.CodeBadSignature, Reason: "card is not signed"}
	errCardOwner     = &relay.Refusal{Code: relay.CodeDenied, Reason: "card of another identity"}
	errCardSerial    = &relay.Refusal{Code: relay.CodeDenied, Reason: "a card with a higher serial is here"}
	errNoCard        = &relay.Refusal{Code: relay.CodeNotFound}
)

// instead returns the error that a verb has for a refusal with CodeQuota.
func instead(err error, quota *relay.Refusal) error {
	if err != nil && relay.AsRefusal(err).Code == relay.CodeQuota {
		return quota
	}
	return err
}

// A request is a REQUEST: an object of spec json.md with a number.
type request struct {
	payload []byte
	in      frame.Object
	verb    string
	number  int64
}

func readRequest(payload []byte) (*request, error) {
	if len(payload) > frame.MaxRequest {
		return nil, errTooLong
	}
	q := &request{payload: payload}
	if q.in.Parse(payload) != nil {
		return nil, errNoRequest
	}
	q.verb = string(q.in.Text(q.in.Get("t")))
	var err error
	if q.number, err = strconv.ParseInt(string(q.in.Get("req")), 10, 64); err != nil || q.number < 1 {
		return nil, errNoRequest
	}
	return q, nil
}

// detached returns what is needed to answer q after its payload is gone.
func (q *request) detached() *request { return &request{verb: q.verb, number: q.number} }

// text returns a field that has to be a string.
func (q *request) text(field string) (string, error) {
	v := q.in.Get(field)
	if !v.IsString() {
		return "", &relay.Refusal{Code: relay.CodeMalformed, Reason: "invalid field: " + field}
	}
	return string(q.in.Text(v)), nil
}

// name returns a field that has to name a room or a game.
func (q *request) name(field string) (string, error) {
	s, err := q.text(field)
	if err == nil && !frame.IsName(s, frame.MaxName) {
		err = &relay.Refusal{Code: relay.CodeMalformed, Reason: "invalid " + field}
	}
	return s, err
}

// key returns the field "key", which has to be one in hex.
func (q *request) key() (crypto.PublicKey, error) {
	s, err := q.text("key")
	if err != nil {
		return crypto.PublicKey{}, err
	}
	k, err := crypto.ParsePublicKey(s)
	if err != nil {
		err = &relay.Refusal{Code: relay.CodeMalformed, Reason: "invalid key"}
	}
	return k, err
}
