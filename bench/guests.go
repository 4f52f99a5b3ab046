package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/passwire"
)

const sponsorToken = "Qm7vXk2pLr9sTz4wNc8dHf3jYb6gUa5e"

// privateLogins measures logins at a private relay, as guests or with a token. Either way, all users have been made guests
// before, so the relay has the same state.
func privateLogins(asGuests bool) measurement {
	return func(t *trial) (sample, error) {
		err := os.WriteFile(filepath.Join(t.dir, "tokens"), []byte(sponsorToken), 0o600)
		if err != nil {
			return sample{}, err
		}
		flags := []string{"--tokens", "tokens", "--guests", "--limit", fmt.Sprint("guests=", t.connections+1)}
		err = rawBrep{flags: flags}.start(t, "ws")
		if err == nil {
			err = makeGuests(t)
		}
		if err != nil {
			return sample{}, err
		}
		token := sponsorToken
		if asGuests {
			token = ""
		}
		return t.observe(func() float64 {
			t.inParallel(t.connections, func(i int) error {
				_, err := loginWithToken(t, t.users[i], token)
				return err
			})
			return float64(t.connections)
		}), nil
	}
}

func loginWithToken(t *trial, id *crypto.Identity, token string) (*brepPeer, error) {
	path := "/brep"
	if token != "" {
		path += "?access_token=" + token
	}
	w, err := dialWire(t, path)
	if err != nil {
		return nil, err
	}
	p := &brepPeer{wire: w, key: id.Public()}
	return p, p.handshake(id)
}

// makeGuests has each user present one pass, and adds it.
func makeGuests(t *trial) error {
	id, err := crypto.GenerateIdentity()
	if err != nil {
		return err
	}
	maker, err := loginWithToken(t, id, sponsorToken)
	if err != nil {
		return err
	}
	ask := func(r passwire.Request) error {
		maker.write(&frame.Brep{Type: frame.TypeRequest, Payload: frame.AppendRequest(nil, 1, r.Encode())})
		response, err := maker.await(frame.TypeResponse)
		if err == nil && !bytes.Contains(response.Payload, []byte(`"ok":true`)) {
			err = fmt.Errorf("the relay has refused %s: %q", r.Verb, response.Payload)
		}
		return err
	}
	token := passwire.Token(maker.relay, [16]byte{})
	pass := passwire.Pass{ID: passwire.ID(token), Expires: time.Now().Add(time.Hour).Unix(), State: passwire.Open}
	err = ask(passwire.Request{Verb: passwire.PutVerb, Passes: []passwire.Pass{pass}})
	if err != nil {
		return err
	}
	for _, user := range t.users[:t.connections] {
		applicant, err := loginWithToken(t, user, token)
		if err != nil {
			return err
		}
		applicant.conn.Close()
		err = ask(passwire.Request{Verb: passwire.AddGuestVerb, Pass: pass.ID, Key: user.Public().String()})
		if err != nil {
			return err
		}
	}
	t.sleep(6 * time.Second) // for the relay to look at its applicants again
	return nil
}
