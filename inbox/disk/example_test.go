package disk_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
)

// A message is still there after the store has been closed and opened again. It is then read and deleted.
func Example() {
	ctx, ann := context.Background(), inbox.Address{Name: "ann"}
	dir, err := os.MkdirTemp("", "inbox")
	check(err)
	defer os.RemoveAll(dir)

	db, err := disk.Open(dir, nil)
	check(err)
	entry := &inbox.Entry{To: ann, Data: []byte("still here"), Stored: time.Now()}
	stored := make(chan inbox.Result, 1)
	db.Inbox().Put(ctx, entry, inbox.Quota{}, func(r inbox.Result) { stored <- r })
	result := <-stored // if it has no error, the entry now survives a crash
	check(result.Err)
	check(db.Close())

	db, err = disk.Open(dir, nil)
	check(err)
	defer db.Close()
	for entry, err := range db.Inbox().Entries(ctx, ann, 0) {
		check(err)
		fmt.Printf("%s\n", entry.Data)
		_, err = db.Inbox().Delete(ctx, ann, entry.Seq)
		check(err)
	}
	// Output: still here
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
