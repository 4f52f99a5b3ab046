package transfer

import (
	"time"

	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/wire/filepart"
)

// A control message that the relay refuses is retried for about an hour and a half. The number of
// waiting retries is limited, because a peer could provoke many and keep its inbox full.
const (
	maxReplyRetries   = 100
	maxWaitingReplies = 256
)

// While parts arrive quickly, one position is reported for several of them, since a report costs
// both sides as much as a letter. A quarter of the window leaves the sender enough to go on.
const (
	partsPerReport = Window / 4
	reportDelay    = 20 * time.Millisecond
)

// A reply is a control message from the receiver to a sender.
type reply struct {
	to      Peer
	control filepart.Control
	retries int
}

// sendReason tells a sender why its transfer is about to be cancelled, if that is its concern.
func (r *receiver) sendReason(d *download, why error) {
	if reason := reasonOf(why); reason != 0 {
		r.sendReply(reply{to: d.sender, control: reason.control(d.key.id)})
	}
}

// sendOp sends an accept or a cancel.
func (r *receiver) sendOp(to Peer, k key, op filepart.Op) {
	r.sendReply(reply{to: to, control: filepart.Control{Transfer: k.id, Op: op}})
}

// sendHave tells a sender the index of the latest part that was written.
func (r *receiver) sendHave(to Peer, k key, index uint32) Sent {
	return r.sendReply(reply{to: to, control: filepart.Control{Transfer: k.id, Op: filepart.Have, Have: index}})
}

// sendReply sends a reply, and retries it in the background after a temporary refusal. It returns
// this attempt, or nil if it could not be queued.
func (r *receiver) sendReply(re reply) Sent {
	sent, err := r.courier.SendControl(r.life, re.to, re.control.Content())
	if err != nil {
		r.logger.Debug("client: a file transfer's control was not sent", "to", re.to.Key, "err", err)
		return nil
	}
	r.background.Go(func() {
		if refusal, _ := sent.Wait(r.life); !isTemporary(refusal) || re.retries == maxReplyRetries {
			return
		}
		select {
		case r.waitingReplies <- struct{}{}:
			defer func() { <-r.waitingReplies }()
		default:
			return
		}
		if retry.Sleep(r.life, refusalBackoff.Delay(re.retries)) {
			r.jobs.post(0, func() { r.retryReply(re) })
		}
	})
	return sent
}

// retryReply sends a refused reply again, unless it reports an outdated position.
func (r *receiver) retryReply(re reply) {
	d := r.active[key{re.to.Key, re.control.Transfer}]
	if re.control.Op == filepart.Have && d != nil && d.next != int64(re.control.Have)+1 {
		return
	}
	re.retries++
	r.sendReply(re)
}

// sendPositions tells the senders how far their files have got, once for all parts handled since
// the last call. Repeating a position makes the sender resend what follows it. Unless all is set,
// a small advance may be left for later.
func (r *receiver) sendPositions(all bool) {
	for _, d := range r.active {
		if d.file == nil {
			continue
		}
		have := uint32(d.next - 1)
		switch unreported := d.next - d.reported; {
		case d.reportDue, unreported >= partsPerReport, unreported > 0 && (all || d.rewindDue):
			r.sendHave(d.sender, d.key, have)
			d.reported = d.next
		case unreported > 0 && r.reportAll == nil:
			r.reportAll = time.After(reportDelay)
		}
		if d.rewindDue {
			r.sendHave(d.sender, d.key, have)
		}
		d.reportDue, d.rewindDue = false, false
	}
}
