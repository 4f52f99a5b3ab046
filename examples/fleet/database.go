package main

import (
	"crypto/rand"
	"errors"
	"slices"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
)

var (
	errDatabaseDown  = errors.New("the fleet's database is down")
	errUnknownDevice = errors.New("the device is not enrolled")
)

// A database stands for the service's own tables, which all replicas share. It can be made to fail.
type database struct {
	mu       sync.Mutex
	down     bool
	tokens   map[crypto.PublicKey]string
	readings map[crypto.PublicKey][]reading
}

func newDatabase() *database {
	return &database{tokens: make(map[crypto.PublicKey]string), readings: make(map[crypto.PublicKey][]reading)}
}

func (db *database) setDown(down bool) {
	db.mu.Lock()
	defer db.mu.Unlock()
	db.down = down
}

// enroll returns the token with which a new device logs in.
func (db *database) enroll(device crypto.PublicKey) string {
	db.mu.Lock()
	defer db.mu.Unlock()
	db.tokens[device] = rand.Text()
	return db.tokens[device]
}

func (db *database) revoke(device crypto.PublicKey) {
	db.mu.Lock()
	defer db.mu.Unlock()
	delete(db.tokens, device)
}

// tokenOf returns the token of a device, or "" if it is not enrolled.
func (db *database) tokenOf(device crypto.PublicKey) (string, error) {
	db.mu.Lock()
	defer db.mu.Unlock()
	if db.down {
		return "", errDatabaseDown
	}
	return db.tokens[device], nil
}

// insert ignores a reading that it already has, as a unique index would. A replica may get the
// letter that another was handling when it crashed.
func (db *database) insert(device crypto.PublicKey, r reading) error {
	db.mu.Lock()
	defer db.mu.Unlock()
	if db.down {
		return errDatabaseDown
	}
	if db.tokens[device] == "" {
		return errUnknownDevice
	}
	if !slices.Contains(db.readings[device], r) {
		db.readings[device] = append(db.readings[device], r)
	}
	return nil
}

// readingsOf returns the readings of a device by their numbers.
func (db *database) readingsOf(device crypto.PublicKey) []reading {
	db.mu.Lock()
	defer db.mu.Unlock()
	return slices.SortedFunc(slices.Values(db.readings[device]), func(a, b reading) int { return a.Number - b.Number })
}
