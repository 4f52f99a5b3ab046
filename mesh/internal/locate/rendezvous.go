package locate

import (
	"errors"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/mesh/internal/linkframe"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
)

// Rendezvous is this relay in its role as an owner. It fills the registry from HERE and MAIL,
// answers WHERE, and tells a client's relay who holds mail for that client.
type Rendezvous struct {
	cfg      *Config
	registry *Registry
	cache    *Cache
	finder   *Finder
	presence *Presence
}

// HandleHere handles HERE, which the relay of a client sends to its owners.
func (r *Rendezvous) HandleHere(l *peering.Link, payload []byte, now time.Time) error {
	here, err := linkframe.DecodeHere(payload)
	if err != nil {
		return err
	}
	a, err := Verify(&here.Attachment, now)
	if err != nil || a.Relay != l.Key {
		if !errors.Is(err, ErrValidity) {
			l.Reject(2, "false attachment")
		}
		return nil
	}
	r.cfg.Exec.Lock()
	defer r.cfg.Exec.Unlock()
	l.Touch(now)
	if here.Gone {
		r.registry.removeAttachment(a.Client, l.Key)
		r.cache.RemoveAt(a.Client, l.Key, now)
		return nil
	}
	if !r.registry.addAttachment(a) {
		return nil
	}
	r.cfg.Attested.put(a.Client, l.Key)
	if latest := r.registry.Latest(a.Client, r.cfg.Self, now); latest != nil {
		r.cache.Put(a.Client, Location{Relay: latest.Relay, Attached: true}, now)
		r.finder.offer(latest, now)
	}
	for _, holder := range r.registry.Holders(a.Client, now) {
		if holder != l.Key {
			l.SendFrame(mailFrame(a.Client, holder))
		}
	}
	return nil
}

// HandleWhere answers WHERE.
func (r *Rendezvous) HandleWhere(l *peering.Link, payload []byte, now time.Time) error {
	client, err := linkframe.DecodeClientKey(payload)
	if err != nil {
		return err
	}
	answer := linkframe.At{Client: client}
	r.cfg.Exec.Lock()
	l.Touch(now)
	for _, a := range r.registry.Attachments(client, now) {
		answer.Places = append(answer.Places, linkframe.Place{Attachment: a.Signed, Address: r.cfg.Network.Address(a.Relay)})
	}
	r.cfg.Exec.Unlock()
	l.Reply(frame.TypeAt, answer.Append(nil))
	return nil
}

// HandleMail handles MAIL, which comes from the holder of the mail or is passed on by an owner.
func (r *Rendezvous) HandleMail(l *peering.Link, f *frame.Brep, now time.Time) error {
	client, err := linkframe.DecodeClientKey(f.Payload)
	if err != nil {
		return err
	}
	r.cfg.Exec.Lock()
	defer r.cfg.Exec.Unlock()
	l.Touch(now)
	fromHolder := f.Sender == l.Key
	if fromHolder {
		r.addHolder(client, l.Key, now)
	}
	// Only the client's owners may pass MAIL on. Others could make us dial invented relays.
	if fromHolder || r.presence.Told(client, l.Key) {
		r.presence.fetch(client, f.Sender, now)
	}
	return nil
}

// addHolder records that a relay holds mail for a client, and tells the client's relays.
func (r *Rendezvous) addHolder(client, holder crypto.PublicKey, now time.Time) {
	if !r.registry.addHolder(client, holder, r.reachable, now) {
		return
	}
	for _, a := range r.registry.Attachments(client, now) {
		switch a.Relay {
		case holder:
		case r.cfg.Self:
			r.presence.fetch(client, holder, now)
		default:
			r.cfg.Network.Send(a.Relay, mailFrame(client, holder), now)
		}
	}
}

func (r *Rendezvous) reachable(key crypto.PublicKey) bool {
	return key == r.cfg.Self || r.cfg.Network.Link(key) != nil || r.cfg.Network.Address(key) != ""
}

// mailFrame returns the MAIL frame of a holder. Owners pass it on unchanged.
func mailFrame(client, holder crypto.PublicKey) frame.Brep {
	return frame.Brep{Type: frame.TypeMail, Sender: holder, Payload: client[:]}
}
