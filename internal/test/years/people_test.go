//go:build long || medium

package years

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/cardflag"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/pairing"
)

const headcount = 5

// The first owns the group. At a private relay, the last two have no token.
var names = [headcount]string{"Ann", "Bob", "Cat", "Dan", "Eve"}

type person struct {
	world     *world
	index     int
	identity  *crypto.Identity
	token     string // for the home relay
	awayUntil time.Time
	groupAt   *host // where the person believes the group to be

	hasAskedToJoin bool // by a link

	devices     []*device
	deviceCount int
	isShared    bool      // Config.SharedIdentity
	hasLinked   bool      // a device has become shared
	formerCard  *device   // has the keys of the card before the current one
	cardChanged time.Time // contacts may use the former card for ten minutes

	mu      sync.Mutex
	letters []string // which have been read, but not checked yet
}

func newPerson(w *world, index int) *person {
	p := &person{world: w, index: index, identity: testenv.NumberedIdentity(byte(index + 1))}
	if w.home.isPrivate && index < headcount-2 {
		p.token = familyToken
	}
	p.addDevice()
	return p
}

func (p *person) String() string { return names[p.index] }

func (p *person) key() crypto.PublicKey { return p.identity.Public() }

func (p *person) account() *account { return &p.world.home.accounts[p.index] }

// isAdmitted reports whether the home relay lets the person in.
func (p *person) isAdmitted() bool {
	return !p.world.home.isPrivate || p.token == familyToken || p.account().isGuest
}

func (p *person) isAround() bool { return time.Now().After(p.awayUntil) }

func (p *person) addDevice() *device {
	p.deviceCount++
	d := &device{person: p, name: fmt.Sprint(p, "-", p.deviceCount), store: newListedState()}
	p.devices = append(p.devices, d)
	return d
}

func (p *person) disconnect() {
	for _, d := range p.devices {
		d.disconnect()
	}
}

// A device runs one client at a time.
type device struct {
	*person
	name        string
	store       *listedState // nil for a job
	isSecondary bool
	isDishonest bool // its warnings do not count
	setting     int  // the latest that it has seen
	view        view
	tickets     []crypto.GroupID // the groups that it has ended

	hasQueuedPost bool // ever

	client *client.Client // nil while it is off
	at     *host
	reader sync.WaitGroup
}

func (d *device) String() string { return d.name }

// connect keeps a connection that the device has to the same relay.
func (d *device) connect(h *host) {
	if d.client != nil && d.at == h {
		return
	}
	w := d.world
	d.disconnect()
	if h.node.Load() == nil && w.oneIn(4) {
		h.tidyUp()
	}
	h.start()
	w.note("  %v logs in at %v", d, h)
	c, err := client.New(w.ctx(), d.config(h))
	w.must("log in", err)
	d.client = c
	d.at = h
	h.lastLogin = time.Now()
	if d.person == w.people[d.index] { // not a stranger
		h.accounts[d.index].hasLastingCard = true
	}
	if d.isSecondary {
		return
	}
	d.reader.Go(func() {
		err := d.readLetters(c)
		w.check(errors.Is(err, client.ErrClosed) || !d.isAdmitted(), "the client of %v has ended: %v", d, err)
	})
	if h == w.home && d.isAdmitted() {
		d.arriveAtHome()
	}
}

func (d *device) config(h *host) *client.Config {
	key := h.identity.Public()
	config := &client.Config{
		Identity: d.identity, Dial: h.dial, Address: h.url(), Relay: &key, Secondary: d.isSecondary, SharedIdentity: d.isShared,
		AcceptGroup: func(context.Context, client.Invitation) bool { return true },
		SealedOnly:  true,
	}
	config.GroupsOnly = h == d.world.abroad && !d.isSecondary // as the program does
	if h.isPrivate {
		config.Token = d.token
	}
	if d.store != nil {
		config.Store = d.store
		config.Dial = cardflag.Dial(h.dial) // as the messenger does
	}
	d.watchWarnings(h, config)
	return config
}

func (d *device) disconnect() {
	if d.client != nil {
		d.checkTickets()
		d.world.must("close a client", d.client.Close())
		d.reader.Wait()
		d.client = nil
	}
}

// stranger returns a device with a new identity.
func (w *world) stranger(token string) *device {
	w.strangers++
	p := &person{world: w, identity: testenv.Identity(w.t), token: token}
	return &device{person: p, name: "a stranger", isSecondary: true}
}

func (w *world) devices() (all []*device) {
	for _, p := range w.people {
		all = append(all, p.devices...)
	}
	return all
}

// pickPerson returns somebody who meets a condition, or nil.
func (w *world) pickPerson(fits func(*person) bool) *person {
	return pick(w, slices.DeleteFunc(slices.Clone(w.people), func(p *person) bool { return !fits(p) })...)
}

// pickDevice returns a device of somebody who can act and meets a condition, or nil.
func (w *world) pickDevice(fits func(*person) bool) *device {
	p := w.pickPerson(func(p *person) bool { return p.isAround() && p.isAdmitted() && fits(p) })
	if p == nil {
		return nil
	}
	return pick(w, p.devices...)
}

func anybody(*person) bool { return true }

func (w *world) goAway() {
	p := pick(w, w.people...)
	days := pick(w, 1, 10, 50, 89, 100, 200, 400, 1100)
	w.note("%v goes away for %d days", p, days)
	p.disconnect()
	p.awayUntil = time.Now().Add(time.Duration(days) * day)
}

func (w *world) goOffline() {
	p := pick(w, w.people...)
	w.note("%v goes offline", p)
	p.disconnect()
}

func (w *world) linkDevice() {
	old := w.pickDevice(func(p *person) bool { return len(p.devices) == 1 })
	if old == nil {
		return
	}
	w.note("%v links a device", old)
	old.connect(w.home)
	offer, err := pairing.OfferIdentity(old.client, nil)
	w.must("offer the identity", err)
	agree := func(context.Context, pairing.Question) (bool, error) { return true, nil }
	handedOver := make(chan error, 1)
	go func() { handedOver <- offer.HandOver(w.ctx(), agree) }()

	temporary := w.stranger(offer.Code().Pass())
	temporary.identity = linkingIdentity
	temporary.connect(w.home)
	defer temporary.disconnect()
	keep := func(id *crypto.Identity) error {
		w.check(id.Public() == old.key(), "the new device has got another identity")
		return nil
	}
	w.must("receive the identity", pairing.ReceiveIdentity(w.ctx(), temporary.client, offer.Code(), agree, keep, nil))
	w.must("hand the identity over", <-handedOver)

	old.disconnect()
	old.isShared = true
	old.hasLinked = true
	old.addDevice().connect(w.home)
}

// loseDevice leaves a person without another device only the recovery key, which is the identity.
func (w *world) loseDevice() {
	lost := pick(w, w.devices()...)
	w.note("%v is lost", lost)
	lost.disconnect()
	p := lost.person
	p.devices = slices.DeleteFunc(p.devices, func(d *device) bool { return d == lost })
	if len(p.devices) == 0 {
		p.isShared = w.oneIn(2)
		p.addDevice()
	}
}
