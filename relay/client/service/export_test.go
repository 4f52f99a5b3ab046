package service

import "github.com/sotto-relay/sotto/relay/client"

// AnswerTo returns the service and the body of a call that answers the request in l.
func AnswerTo(l *client.Letter) (service string, answer []byte) {
	_, to, _ := parse(l)
	return serviceName(to.process), encodeAnswer(to.request, nil, nil)
}
