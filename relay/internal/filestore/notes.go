package filestore

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/sotto-relay/sotto/internal/wire/fileframe"
)

// noteBucket has a note for each file. At a public relay, only complete files have a note, and it names no uploader.
const noteBucket = "file-uploaders"

const noteVersion, noteSize = 1, 1 + 32 + 8

// A Key is the public key of an identity.
type Key = [32]byte

// An Uploader describes the session that begins or completes an upload.
type Uploader struct {
	Key    Key // stored only at a private relay
	Source Source
}

// A Note says who has uploaded a file, and when. Each field is zero if it is unknown.
type Note struct {
	Uploader Key
	Time     time.Time // in whole milliseconds
}

func (n Note) encode() []byte {
	b := append([]byte{noteVersion}, n.Uploader[:]...)
	return binary.BigEndian.AppendUint64(b, uint64(n.Time.UnixMilli()))
}

// decodeNote returns the zero Note for one that is missing, damaged or of a later release.
func decodeNote(b []byte) Note {
	if len(b) != noteSize || b[0] != noteVersion {
		return Note{}
	}
	const year10000 = 253_402_300_800_000 // from which JSON cannot express a time
	milliseconds := binary.BigEndian.Uint64(b[33:])
	if milliseconds >= year10000 {
		return Note{}
	}
	return Note{Uploader: Key(b[1:]), Time: time.UnixMilli(int64(milliseconds)).UTC()}
}

// IsKnown reports whether the note names an uploader.
func (n Note) IsKnown() bool { return n.Uploader != Key{} }

// NotesUploaders reports whether the notes of new files name their uploaders.
func (k *Keeper) NotesUploaders() bool { return k.config.NoteUploaders }

// putNote is called under the lock of a file's record, and before that is written. A failure can therefore leave a note
// without a file, which the cleaner deletes, but no file without a note.
func (k *Keeper) putNote(ctx context.Context, id fileframe.ID, uploader Key) error {
	note := Note{Time: time.Now()}
	if k.config.NoteUploaders {
		note.Uploader = uploader
	}
	return k.config.State.Put(ctx, noteBucket, string(id[:]), note.encode())
}
