package client_test

import (
	"context"
	"fmt"
	"log"

	"github.com/sotto-relay/sotto/relay/client"
)

// The relay sees neither the topic's name nor what is published there.
func ExampleGroup_Topics() {
	ctx := context.Background()
	c, err := client.New(ctx, &client.Config{Identity: newIdentity(), Dial: startRelay()})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	group, err := c.NewGroup(ctx)
	if err != nil {
		log.Fatal(err)
	}

	topics := group.Topics(client.NamesBlinded)
	doors, err := topics.Subscribe(ctx, "doors/+")
	if err != nil {
		log.Fatal(err)
	}
	if _, err := topics.Publish(ctx, "doors/front", []byte("open")); err != nil {
		log.Fatal(err)
	}
	for p, err := range doors.Messages(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%s\n", p.Data)
		break
	}
	// Output: open
}

// A group's name fits into a configuration file or a link.
func ExampleParseGroupName() {
	ctx := context.Background()
	c, err := client.New(ctx, &client.Config{Identity: newIdentity(), Dial: startRelay()})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	group, err := c.NewGroup(ctx)
	if err != nil {
		log.Fatal(err)
	}
	name := group.String()

	owner, id, err := client.ParseGroupName(name)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("has the key:", c.Group(owner, id).Err() == nil)
	// Output: has the key: true
}
