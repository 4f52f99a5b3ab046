package logs

import (
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

	"github.com/sotto-relay/sotto/frame"
)

// The requests that store the lasting card of the session's key, and fetch those of others.
const (
	PutLastingVerb = "put_lasting_card"
	GetLastingVerb = "get_lasting_cards"
)

// MaxLastingKeys is the most keys in a request with GetLastingVerb.
const MaxLastingKeys = 32

// PutLastingRequest returns the request that stores a lasting card.
func PutLastingRequest(card []byte) []byte {
	return fmt.Appendf(nil, `{"t":%q,"card":%q}`, PutLastingVerb, base64.StdEncoding.EncodeToString(card))
}

// EncodePutLasting returns the answer to PutLastingVerb. isNew says that the relay did not have the card.
func EncodePutLasting(isNew bool) []byte {
	return fmt.Appendf(nil, `{"t":%q,"new":%t}`, PutLastingVerb, isNew)
}

// IsLastingNew reports whether an answer to PutLastingVerb says that the relay did not have the card.
func IsLastingNew(body []byte) bool {
	var answer frame.Object
	if answer.Parse(body) != nil {
		return false
	}
	isNew, _ := answer.Get("new").Bool()
	return isNew
}

// GetLastingRequest returns the request for the lasting cards of up to MaxLastingKeys keys.
func GetLastingRequest[Key ~[32]byte](keys []Key) []byte {
	var joined []byte
	for _, k := range keys {
		joined = hex.AppendEncode(joined, k[:])
	}
	return fmt.Appendf(nil, `{"t":%q,"keys":"%s"}`, GetLastingVerb, joined)
}

// DecodeGetLastingRequest returns the keys of a request with GetLastingVerb.
func DecodeGetLastingRequest(request *frame.Object) (keys [][32]byte, err error) {
	joined, err := hex.AppendDecode(nil, request.Text(request.Get("keys")))
	if err != nil || len(joined) == 0 || len(joined)%32 != 0 || len(joined) > 32*MaxLastingKeys {
		return nil, fmt.Errorf(`"keys" must have 1 to %d keys of 64 hexadecimal digits each, without separators`, MaxLastingKeys)
	}
	for key := range slices.Chunk(joined, 32) {
		keys = append(keys, [32]byte(key))
	}
	return keys, nil
}

// LastingCardSize is the length of a lasting card.
const LastingCardSize = 1313

// EncodeLastingCards returns the answer to GetLastingVerb.
func EncodeLastingCards(cards [][]byte) []byte {
	return fmt.Appendf(nil, `{"t":%q,"cards":%q}`, GetLastingVerb, base64.StdEncoding.EncodeToString(slices.Concat(cards...)))
}

// DecodeLastingCards returns the cards in an answer to GetLastingVerb, without verifying them.
func DecodeLastingCards(body []byte) ([][]byte, error) {
	var answer frame.Object
	var joined []byte
	err := answer.Parse(body)
	if err == nil {
		joined, err = base64.StdEncoding.AppendDecode(nil, answer.Text(answer.Get("cards")))
	}
	if err != nil || len(joined)%LastingCardSize != 0 || len(joined) > LastingCardSize*MaxLastingKeys {
		return nil, errors.New("the relay has sent an invalid list of lasting cards")
	}
	return slices.Collect(slices.Chunk(joined, LastingCardSize)), nil
}
