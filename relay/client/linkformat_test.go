package client

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/invite"
)

// A linkVector was computed from the specification, without this code.
type linkVector struct {
	Text, ID, RelayKey, Owner, Group, Maker, Secret, Relay, Name, Nonce, Newcomer, Request, Refusal, Departure string

	Expires, Earlier, Later uint32
	Approval                bool
	Reason                  invite.Verdict
}

func readLinkVector(t testing.TB) (v linkVector) {
	b, err := os.ReadFile("internal/invite/testdata/vector.json")
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(b, &v))
	return v
}

func TestLinkVector(t *testing.T) {
	v := readLinkVector(t)
	key := func(s string) crypto.PublicKey { return crypto.PublicKey(unhex(t, s)) }
	l := invite.Link{
		RelayKey: key(v.RelayKey), Owner: key(v.Owner), Maker: key(v.Maker), Group: crypto.GroupID(unhex(t, v.Group)),
		Secret: invite.Secret(unhex(t, v.Secret)), Expires: v.Expires, Approval: v.Approval, Relay: v.Relay, Name: v.Name,
	}
	_, value, _ := strings.Cut(v.Text, "#join=")
	for _, text := range []string{v.Text, value, "<myapp://open?x#join=" + value + ">.", v.Text[:70] + "\r\n " + v.Text[70:]} {
		parsed, err := ParseLink(text)
		require.NoError(t, err)
		require.Equal(t, &Link{v.ID, v.Name, v.Relay, l.RelayKey, l.Owner, l.Group, l.Maker, time.Unix(int64(v.Expires), 0), true, &v.Text}, parsed)
		for _, verb := range []string{"%v", "%+v", "%#v", "%s"} {
			require.NotContains(t, fmt.Sprintf(verb, parsed)+fmt.Sprintf(verb, *parsed), value[140:170])
		}
	}
	j := invite.Join{Link: l, Name: v.Newcomer, Nonce: invite.Nonce(unhex(t, v.Nonce))}
	for encoded, letter := range map[string]invite.Letter{
		v.Request:   j.Request(),
		v.Refusal:   {Kind: invite.Refusal, Owner: l.Owner, Group: l.Group, Nonce: j.Nonce, Reason: v.Reason},
		v.Departure: {Kind: invite.Departure, Owner: l.Owner, Group: l.Group, From: v.Earlier, To: v.Later},
	} {
		require.Equal(t, unhex(t, encoded), letter.Content().Data)
		parsed, err := invite.ParseLetter(unhex(t, encoded))
		require.NoError(t, err)
		require.Equal(t, letter, parsed)
	}
	for i := range len(v.Text) {
		_, err := ParseLink(v.Text[:i])
		require.ErrorIs(t, err, ErrInvalidLink)
	}
	_, err := ParseLink(strings.Replace(v.Text, value[150:154], "AAAA", 1))
	require.ErrorContains(t, err, "damaged")
	_, err = ParseLink(withChecksum([]byte{2}))
	require.ErrorContains(t, err, "newer version")
}

func withChecksum(b []byte) string {
	sum := sha256.Sum256(b)
	return base64.RawURLEncoding.EncodeToString(append(b[:len(b):len(b)], sum[:4]...))
}

func FuzzParseLink(f *testing.F) {
	_, value, _ := strings.Cut(readLinkVector(f).Text, "#join=")
	b, _ := base64.RawURLEncoding.DecodeString(value)
	f.Add(b[:len(b)-4])
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, text := range []string{string(b), withChecksum(b)} {
			if l, err := invite.ParseLink(text); err == nil {
				again, err := invite.ParseLink(l.Text("app:"))
				require.NoError(t, err)
				require.Equal(t, l, again)
			}
		}
	})
}

func FuzzParseLinkLetter(f *testing.F) {
	v := readLinkVector(f)
	for _, seed := range []string{v.Request, v.Refusal, v.Departure} {
		f.Add(unhex(f, seed))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if l, err := invite.ParseLetter(b); err == nil && l.Reason != invite.Revoked { // as which unknown reasons count
			require.Equal(t, b, l.Content().Data)
		}
	})
}
