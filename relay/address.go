package relay

import "encoding/hex"

// KeyAddress returns the address of a brep client, such as one of package client, given its
// crypto.PublicKey. [inbox.Address.Key] is the inverse.
func KeyAddress(key [32]byte) Address { return Address{Realm: RealmBrep, Name: string(key[:])} }

// canonical converts a key in hex to its bytes, in the realms whose names are keys. The Server
// applies it to the addresses that the embedding program passes.
func canonical(a Address) Address {
	if len(a.Name) == 64 && (a.Realm == RealmBrep || a.Realm == RealmMailbox) {
		if key, err := hex.DecodeString(a.Name); err == nil {
			a.Name = string(key)
		}
	}
	return a
}
