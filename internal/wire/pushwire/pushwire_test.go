package pushwire

import (
	"crypto/ecdh"
	"encoding/base64"
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestRFC8291 checks the example in section 5 of that RFC.
func TestRFC8291(t *testing.T) {
	decode := func(s string) []byte {
		b, err := base64.RawURLEncoding.DecodeString(s)
		require.NoError(t, err)
		return b
	}
	sender, err := ecdh.P256().NewPrivateKey(decode("yfWPiYE-n46HLnH0KqZOF1fJJU3MYrct3AELtAQ-oRw"))
	require.NoError(t, err)
	receiver, err := ecdh.P256().NewPrivateKey(decode("q1dXpw3UpT5VOmu_cf_v6ih07Aems3njxI-JWgLcM94"))
	require.NoError(t, err)
	auth, text := decode("BTBZMqHH6r4Tts7J_aSIgg"), []byte("When I grow up, I want to be a watermelon")
	want := decode("DGv6ra1nlYgDCS1FRnbzlwAAEABBBP4z9KsN6nGRTbVYI_c7VJSPQTBtkgcy27mlmlMoZIIgDll6e3vCYLocInmYWAmS6TlzAC8wEqKK6PBru3jl7A_" +
		"yl95bQpu6cVPTpK4Mqgkf1CXztLVBSt2Ks3oZwbuwXPXLWyouBWLVWGNWQexSgSxsj_Qulcy4a-fN")

	body, err := encrypt(sender, want[:saltSize], receiver.PublicKey(), auth, text, 0)
	require.NoError(t, err)
	require.Equal(t, want, body)
	got, err := Decrypt(receiver, auth, want)
	require.NoError(t, err)
	require.Equal(t, text, got)
}

func FuzzDecrypt(f *testing.F) {
	key, auth := DeriveKeys([64]byte{})
	f.Add([]byte("text\x02\x00"))
	f.Add(make([]byte, MaxPlaintext))
	f.Fuzz(func(t *testing.T, b []byte) {
		_, err := Decrypt(key, auth, b)
		require.ErrorIs(t, err, ErrBody)

		b = b[:min(len(b), MaxPlaintext)]
		body, err := Encrypt(key.PublicKey(), auth, b)
		require.NoError(t, err)
		require.Len(t, body, BodySize)
		got, err := Decrypt(key, auth, body)
		require.NoError(t, err)
		require.Equal(t, string(b), string(got))
		body[len(b)+headerSize]++
		_, err = Decrypt(key, auth, body)
		require.ErrorIs(t, err, ErrBody)
	})
}

func FuzzDecodeSender(f *testing.F) {
	f.Add([]byte(`{"device":"AQAAAAAAAAAAAAAAAAAAAA"}`))
	f.Add([]byte(`{"device":"AAAAAAAAAAAAAAAAAAAAAA"}`))
	f.Add([]byte(`{"device":"AQ","endpoint_hash":"AQ"}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := DecodeSender(b)
		if err != nil {
			return
		}
		require.Contains(t, []int{0, DeviceSize}, len(s.Device))
		require.NotEqual(t, make(Bytes, DeviceSize), s.Device)
		require.Contains(t, []int{0, 32}, len(s.EndpointHash))
	})
}

func FuzzDecodeListChange(f *testing.F) {
	f.Add([]byte(`{"logs":"AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA","remove":true}`))
	f.Add([]byte(`{"muted":"AA"}`))
	f.Add([]byte(`{"logs":"AA","remove":1}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		c, err := DecodeListChange(b)
		if err != nil {
			return
		}
		require.Zero(t, len(c.Logs)%32)
		require.Zero(t, len(c.Muted)%32)
	})
}

func FuzzDecodePut(f *testing.F) {
	f.Add([]byte(`{"endpoint":"https://push.example/1","p256dh":"BA","auth":"AAAAAAAAAAAAAAAAAAAAAA","title":"x"}`))
	f.Add([]byte(`{"endpoint":"e","auth":"AAAAAAAAAAAAAAAAAAAAAA","logs":"AA"}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		p, err := DecodePut(b)
		if err != nil {
			return
		}
		require.Zero(t, len(p.Logs)%32+len(p.Muted)%32)
		encoded, err := json.Marshal(p)
		require.NoError(t, err)
		_, err = DecodePut(encoded)
		require.NoError(t, err)
	})
}
