package roster

import (
	"bytes"

	"github.com/sotto-relay/sotto/crypto"
)

// IsDeviceGroup reports whether an id marks a group in which its owner keeps device logs (docs/spec/records.md).
func IsDeviceGroup(id crypto.GroupID) bool { return bytes.HasPrefix(id[:], []byte("devices1")) }
