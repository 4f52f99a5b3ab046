package serve

import (
	"context"
	"errors"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/cluster/nats"
	"github.com/sotto-relay/sotto/cluster/postgres"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/memlimit"
	"github.com/sotto-relay/sotto/relay/dialect/blind/audit"
	"github.com/sotto-relay/sotto/relay/dialect/mailbox"
	"github.com/sotto-relay/sotto/relay/node"
	"github.com/sotto-relay/sotto/relay/policy"
)

// resources are the stores, files and cluster connections that a relay has open.
type resources struct {
	identity *crypto.Identity
	store    node.Store      // nil in a cluster
	files    blob.Store      // nil without --files
	cluster  cluster.Cluster // the carrier if there is one, otherwise the database; nil without --cluster
	database *postgres.DB
	carrier  *nats.Cluster
	contacts mailbox.Contacts // nil if there is no mailbox
	audit    *audit.Log       // nil without --audit
	relays   *policy.KeyFile  // nil without --mesh-allow

	collectors []prometheus.Collector // for --metrics
	plainSites []plainSite            // one for each listener with ACME that also answers without TLS

	reloaders []func() error // for SIGHUP
	closers   []func() error // called in reverse order
}

// openResources opens everything but the cluster.
func (s *Service) openResources(ctx context.Context) (_ *resources, err error) {
	res := new(resources)
	defer func() {
		if err != nil {
			_ = res.close()
		}
	}()
	if err := s.openFiles(ctx, res); err != nil {
		return nil, err
	}
	if res.identity, err = s.prepareData(ctx); err != nil {
		return nil, err
	}
	if err := s.openStore(ctx, res); err != nil {
		return nil, err
	}
	if err := s.openAllowedRelays(res); err != nil {
		return nil, err
	}
	switch s.contacts {
	case "":
	case "open":
		res.contacts = mailbox.Open{}
		if s.Access == nil {
			s.Log.Info("the mailbox is open to anyone who has a key; restrict it with --contacts FILE")
		}
	default:
		if err := s.openContacts(ctx, res); err != nil {
			return nil, err
		}
	}
	if s.Audit != "" {
		file, err := audit.OpenFile(s.Audit)
		if err != nil {
			return nil, fmt.Errorf("--audit: %w", err)
		}
		res.audit = &audit.Log{Sinks: []audit.Sink{file}, Logger: s.Log}
		res.reloaders = append(res.reloaders, file.Reopen)
		res.closers = append(res.closers, res.audit.Close)
	}
	return res, nil
}

// A memoryStore is the store of --memory.
type memoryStore struct{ inbox inbox.Store }

func (s memoryStore) Inbox() inbox.Store { return s.inbox }

func (memoryStore) State() inbox.State { return nil }

func (s *Service) openStore(ctx context.Context, res *resources) error {
	if s.Cluster.URL != "" {
		return nil // openCluster needs the identity
	}
	if s.Memory {
		res.store = memoryStore{inbox.NewMemory(&inbox.MemoryOptions{MaxBytes: s.limits.storeBytes})}
		if memory := memlimit.Limit(); s.limits.storeBytes > memory/2 {
			s.Log.Warn("--limit store-bytes exceeds half of the memory, so a full store may prevent logins: "+
				"lower it, or leave out --memory", "memory", memory)
		}
		return nil
	}
	db, err := disk.Open(StoreDir(s.Data), &disk.Options{
		Quarantine: s.Quarantine, Logger: s.Log,
		MaxBytes: s.limits.storeBytes, MaxMessages: s.limits.storeMessages, Reserve: s.limits.storeReserve,
	})
	if err != nil {
		return s.dataError(err)
	}
	res.store = db
	res.closers = append(res.closers, func() error {
		failure, err := db.Err(), db.Close()
		if failure == nil && errors.Is(err, inbox.ErrStorageFull) {
			s.Log.Warn("the disk is full; no stored message is lost, but recently delivered ones may arrive again")
			return nil
		}
		return err
	})
	return s.checkFilePlace(ctx, db)
}

// openContacts opens the file of contacts, and watches it for changes.
func (s *Service) openContacts(ctx context.Context, res *resources) error {
	file, err := policy.OpenKeyFile(s.contacts)
	if err != nil {
		return fmt.Errorf("--contacts: %w", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		file.Watch(ctx, func(_ []crypto.PublicKey, err error) {
			if err != nil {
				s.Log.Error("cannot read the contacts; the previous list stays in use until the file is corrected", "err", err)
			}
		})
	}()
	s.Log.Info("the mailbox is restricted to the keys in --contacts", "file", s.contacts)
	res.contacts = file
	res.closers = append(res.closers, func() error { cancel(); <-ended; return nil })
	return nil
}

// close closes everything.
func (res *resources) close() error {
	var errs []error
	for i := len(res.closers) - 1; i >= 0; i-- {
		errs = append(errs, res.closers[i]())
	}
	return errors.Join(errs...)
}
