package pubsub_test

import (
	"fmt"

	"github.com/sotto-relay/sotto/pubsub"
)

func ExampleTree() {
	tree := pubsub.NewTree[string]()
	tree.Subscribe("thermostat", "home/+/temperature", nil)
	tree.Subscribe("logger", "home/#", nil)
	tree.Subscribe("alarm", "home/door", nil)

	hits, _ := tree.Match(nil, "home/kitchen/temperature")
	for _, hit := range hits {
		fmt.Println(hit.Subscriber, hit.Filter)
	}
	// Unordered output:
	// thermostat home/+/temperature
	// logger home/#
}
