//go:build long || medium

package years

import (
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/push"
)

// arriveAtHome does what an application does after its login, and checks the letters and the record that have waited.
func (d *device) arriveAtHome() {
	w := d.world
	w.must("subscribe to pushes", push.Subscribe(w.ctx(), d.client, push.Subscription{Endpoint: "https://push.example/" + d.name}))
	if d.index == 0 { // this device must still get pushes, and so must the others after their next login
		_, err := push.SilenceOthers(w.ctx(), d.client)
		w.must("silence the other devices", err)
	}
	d.checkSetting()

	d.account().lastLogin = time.Now()
	d.recordCard()
	d.checkLetters()
}

// recordCard adds the card that the device has published at home to the model.
func (d *device) recordCard() {
	account := d.account()
	cardOf := d
	if d.isShared {
		cardOf = nil
	}
	if account.cardOf != cardOf {
		d.formerCard = account.cardOf
		if d.formerCard == d { // the device has become shared, and has given its keys to the other devices
			d.formerCard = nil
		}
		d.cardChanged = time.Now()
		account.cardOf = cardOf
	}
}

func (d *device) checkSetting() {
	w, account := d.world, d.account()
	promised := d.setting
	if within(account.lastLogin, w.lifetimes.idle()) {
		promised = max(promised, account.setting)
	}
	data, err := d.client.ReadRecord(w.ctx(), "setting")
	w.must("read a record", err)
	d.setting, _ = strconv.Atoi(string(data)) // zero if there is none
	w.check(d.setting >= promised, "%v has the setting %d instead of %d", d, d.setting, promised)
	account.setting = d.setting
}

func (w *world) changeSetting() {
	d := w.pickDevice(anybody)
	if d == nil {
		return
	}
	w.note("%v changes a setting", d)
	d.connect(w.home)
	value := int(time.Since(w.began) / time.Second)
	update := func([]byte) ([]byte, error) { return []byte(strconv.Itoa(value)), nil }
	w.must("update a record", d.client.UpdateRecord(w.ctx(), "setting", update))
	d.setting = value
	d.account().setting = value
}

// collectLetters adds the letters that have been read to the model.
func (w *world) collectLetters() {
	for _, p := range w.people {
		p.mu.Lock()
		texts := p.letters
		p.letters = nil
		p.mu.Unlock()
		for _, text := range texts {
			m := w.arrived(text)
			w.check(!m.received.After(w.home.restored), "%v has got letter %s twice", p, text)
			m.received = time.Now()
		}
	}
}

// checkLetters checks that a device which is online has left no letter waiting.
func (d *device) checkLetters() {
	w := d.world
	settle()
	w.collectLetters()
	for _, m := range w.messages {
		canOpen := m.sealedTo == nil || m.sealedTo == d && d.client.IsPrimary()
		if m.to == d.person && m.isPromised(w.lifetimes.letter) && canOpen {
			w.check(!m.received.IsZero(), "%v has not got letter %s", d, m.text)
		}
	}
}

func (w *world) lookAtLetters() {
	if d := w.pickDevice(anybody); d != nil {
		w.note("%v looks at the letters", d)
		d.connect(w.home)
		d.checkLetters()
	}
}

func (w *world) writeLetter() {
	d := w.pickDevice(anybody)
	if d == nil {
		return
	}
	to := w.pickPerson(func(p *person) bool { return p != d.person && p.isAdmitted() })
	w.note("%v writes to %v", d, to)
	d.connect(w.home)
	lastLogin := to.account().lastLogin
	pushes := w.home.pushes.Load()

	err := d.send(to)
	if errors.As(err, new(*client.CardError)) && !within(lastLogin, cardLifetime) {
		w.check(errors.Is(err, client.ErrCardWithheld), "the absence of %v is reported as an attack: %v", to, err)
		w.must("forget a card", d.client.Forget(w.ctx(), to.key()))
		err = d.send(to)
	}
	w.must("send a letter", err)

	isOnline := slices.ContainsFunc(to.devices, func(d *device) bool { return d.client != nil && d.at == w.home })
	if !isOnline && within(lastLogin, pushLifetime) {
		time.Sleep(time.Minute)
		w.check(w.home.pushes.Load() > pushes, "%v has got no push", to)
	}
}

func (d *device) send(to *person) error {
	w := d.world
	m := w.newMessage(d.person, w.home)
	m.to = to
	m.sealedTo = to.account().cardOf
	if to.formerCard != nil && time.Since(to.cardChanged) <= 10*time.Minute {
		m.sealedTo = to.formerCard
	}
	receipt, err := d.submit(m)
	w.note("  letter %s: error %v", m.text, err)
	m.id = receipt.ID
	m.outcome = outcomeOf(err)
	return err
}
