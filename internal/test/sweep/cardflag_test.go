//go:build long || medium

package sweep

import (
	"bytes"
	"context"
	"fmt"

	"github.com/sotto-relay/sotto/frame"
)

// changeApplication has somebody use an application that fetches files, and then one that does not.
func (s *scenario) changeApplication() {
	user := s.newPerson("carol")
	s.faults.beginStep("") // earlier steps cover a login
	asker := get(s.world, "connect", s.newPerson("asker").connect)
	defer asker.Close()
	request := fmt.Appendf(nil, `{"t":"get_card","key":%q,"req":1}`, user.key())
	ask := func(ctx context.Context) (frame.Brep, error) {
		if err := asker.Send(ctx, &frame.Brep{Type: frame.TypeRequest, Payload: request}); err != nil {
			return frame.Brep{}, err
		}
		return asker.Receive()
	}

	s.faults.beginStep("flag")
	for _, fetches := range []bool{true, false} {
		user.fetchesFiles = fetches
		user.start()
		s.await(fmt.Sprint("fetches_files is ", fetches), func() bool {
			answer := get(s.world, "ask for a card", ask).Payload
			return bytes.Contains(answer, []byte(`"ok":true`)) && bytes.Contains(answer, []byte("fetches_files")) == fetches
		})
		user.stop()
	}
}
