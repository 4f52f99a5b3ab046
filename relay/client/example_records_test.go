package client_test

import (
	"context"
	"fmt"
	"log"

	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport"
)

func ExampleClient_UpdateRecord() {
	check := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}
	ctx, srv, dialect := context.Background(), new(relay.Server), brep.Dialect{Identity: newIdentity()}
	defer srv.Close()
	dial := func(context.Context) (transport.Conn, error) { return srv.Dial(dialect), nil }

	// Two devices have the same identity.
	id := newIdentity()
	phone, err := client.New(ctx, &client.Config{Identity: id, Dial: dial})
	check(err)
	defer phone.Close()
	laptop, err := client.New(ctx, &client.Config{Identity: id, Dial: dial, Secondary: true})
	check(err)
	defer laptop.Close()

	check(phone.UpdateRecord(ctx, "theme", func(old []byte) ([]byte, error) { return []byte("dark"), nil }))

	for record, err := range laptop.RecordChanges(ctx) {
		check(err)
		if record.Data == nil {
			fmt.Println(record.Name, "was deleted")
			break
		}
		fmt.Printf("%s is %s\n", record.Name, record.Data)
		check(phone.DeleteRecord(ctx, "theme"))
	}
	// Output:
	// theme is dark
	// theme was deleted
}
