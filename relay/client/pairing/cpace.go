package pairing

import (
	"crypto/sha512"
	"encoding/binary"

	"github.com/gtank/ristretto255"
)

const (
	cpaceDomain = "CPaceRistretto255"
	shareSize   = 32
	scalarSeed  = 64 // random bytes
)

// A cpace is one side of CPace (draft-irtf-cfrg-cpace) with ristretto255 and SHA-512.
type cpace struct {
	session []byte
	scalar  *ristretto255.Scalar
	share   []byte // share is sent to the peer.
}

func newCPace(password, channelID, session []byte, seed [scalarSeed]byte) *cpace {
	prefix := appendFields(nil, []byte(cpaceDomain), password)
	padding := make([]byte, max(0, sha512.BlockSize-len(prefix)-1))
	hash := sha512.Sum512(appendFields(prefix, padding, channelID, session))
	// Both conversions fail only for other lengths than 64 bytes.
	generator, _ := ristretto255.NewIdentityElement().SetUniformBytes(hash[:])
	scalar, _ := ristretto255.NewScalar().SetUniformBytes(seed[:])
	return &cpace{session: session, scalar: scalar, share: generator.ScalarMult(scalar, generator).Bytes()}
}

// sessionKey returns ISK, or nil if the peer's share is invalid. Each data is the associated data of
// that side.
func (c *cpace) sessionKey(isInitiator bool, peerShare, data, peerData []byte) []byte {
	point, err := ristretto255.NewIdentityElement().SetCanonicalBytes(peerShare)
	if err != nil || point.ScalarMult(c.scalar, point).Equal(ristretto255.NewIdentityElement()) == 1 {
		return nil
	}
	transcript := appendFields(nil, []byte(cpaceDomain+"_ISK"), c.session, point.Bytes())
	if isInitiator {
		transcript = appendFields(transcript, c.share, data, peerShare, peerData)
	} else {
		transcript = appendFields(transcript, peerShare, peerData, c.share, data)
	}
	key := sha512.Sum512(transcript)
	return key[:]
}

// appendFields is the draft's lv_cat: it appends each field after its length in LEB128.
func appendFields(b []byte, fields ...[]byte) []byte {
	for _, field := range fields {
		b = append(binary.AppendUvarint(b, uint64(len(field))), field...)
	}
	return b
}
