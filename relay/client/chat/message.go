package chat

import (
	"bytes"
	"encoding/json"
	"math"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/client/history"
)

// LogName is the name of the log that holds a group's chat.
const LogName = "chat"

// MaxSize is how many bytes of an encoded message readers take.
const MaxSize = 32 << 10

// maxItems is how many items of an entry readers take.
const maxItems = 100

// A Message is an item of a chat. One with neither a text nor a file is an introduction, which only gives the names.
// Only From is authenticated: a member can choose any name, title and description of a file.
type Message struct {
	ID     string           // of its entry, which may have further messages
	From   crypto.PublicKey // the author
	Time   time.Time        // by the author's clock
	Cursor history.Cursor   // where to resume once it is handled; only [Chat.Read] sets it
	Former bool             // the author is no longer a member, or only a reader, so a bot should not obey it
	Gap    bool             // messages may be missing before this one, because they have expired, were lost, or are at another relay

	Name  string // what the author calls itself; may be empty
	Title string // what the author calls the group, which may be empty or outdated; see [Chat.Title]
	Text  string // plain text; may be empty if there is a file
	File  *File  // may be nil

	titleSerial int64
}

// A File is a stored file that is attached to a message. To read it, pass Ref to [files.ParseRef], and the result to
// [files.Open].
type File struct {
	Ref   string `json:"ref"`
	Name  string `json:"name"`            // do not use it as a path without checking it
	Size  int64  `json:"size"`            // in bytes; zero if Ref is invalid
	Type  string `json:"type"`            // a media type, or empty
	Erase string `json:"erase,omitempty"` // the result of [HideToken], or empty
}

// IsIntroduction reports whether the message has nothing to show.
func (m Message) IsIntroduction() bool { return m.Text == "" && m.File == nil }

// placeholder returns the text of an item that has only the file, for readers that know no files.
func (f *File) placeholder() string { return "[File: " + f.Name + "]" }

// Encode returns the item for [history.Log.Append] that has the message's name, title, text and file.
// It must not be posted if it exceeds [MaxSize].
func (m Message) Encode() []byte {
	item := struct {
		Name   string `json:"name"`
		Title  string `json:"title"`
		Serial int64  `json:"title_serial,omitempty"`
		Text   string `json:"text,omitempty"`
		File   *File  `json:"file,omitempty"`
	}{m.Name, m.Title, m.titleSerial, m.Text, m.File}
	if m.Text == "" && m.File != nil {
		item.Text = m.File.placeholder()
	}
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false) // or each angle bracket would take six bytes
	_ = encoder.Encode(item)     // it cannot fail
	return bytes.TrimSuffix(b.Bytes(), []byte("\n"))
}

// MessagesOf returns the messages of an entry, including introductions. An item in another format becomes a text.
func MessagesOf(e *history.Entry) []Message {
	var all []Message
	for _, item := range e.Items[:min(len(e.Items), maxItems)] {
		m := parseItem(item[:min(len(item), MaxSize)])
		m.ID = e.ID
		m.From = e.From
		m.Time = e.Time
		m.Former = e.Former
		m.Gap = e.Gap && len(all) == 0
		all = append(all, m)
	}
	return all
}

// parseItem decodes into a map, which unlike a struct keeps the case of the keys, and the fields beside an invalid one.
func parseItem(item []byte) Message {
	var fields map[string]any
	_ = json.Unmarshal(item, &fields) // it is plain text then
	name, ok := fields["name"].(string)
	if !ok {
		return Message{Text: string(item)}
	}
	m := Message{Name: name, Title: textIn(fields, "title"), Text: textIn(fields, "text")}
	serial, _ := fields["title_serial"].(float64)
	if serial > 0 && serial <= maxSerial && serial == math.Trunc(serial) {
		m.titleSerial = int64(serial)
	}
	file, _ := fields["file"].(map[string]any)
	if textIn(file, "ref") == "" {
		return m
	}
	m.File = &File{Ref: textIn(file, "ref"), Name: textIn(file, "name"), Type: textIn(file, "type"), Erase: textIn(file, "erase")}
	ref, err := files.ParseRef(m.File.Ref)
	if err == nil {
		m.File.Size = ref.Size() // which a download cannot exceed
	}
	if m.Text == m.File.placeholder() {
		m.Text = ""
	}
	return m
}

func textIn(fields map[string]any, key string) string {
	text, _ := fields[key].(string)
	return text
}
