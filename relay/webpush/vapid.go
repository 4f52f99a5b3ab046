package webpush

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/ttlcache"
	"github.com/sotto-relay/sotto/internal/wire/label"
	"github.com/sotto-relay/sotto/internal/wire/pushwire"
)

// RFC 8292 allows a token 24 hours, and Apple asks that it is renewed at most once an hour.
const (
	tokenLifetime = 12 * time.Hour
	tokenReuse    = 6 * time.Hour
)

var encode = base64.RawURLEncoding.EncodeToString

// A vapid signs the tokens with which the relay identifies itself to push services.
type vapid struct {
	key                *ecdsa.PrivateKey
	publicKey, contact string

	mu     sync.Mutex
	tokens *ttlcache.Cache[string, string] // by origin
}

func newVAPID(identity *crypto.Identity, contact string) (*vapid, error) {
	u, err := url.Parse(contact)
	if isMail := err == nil && u.Scheme == "mailto" && strings.Index(u.Opaque, "@") > 0; !isMail && (parseWebURL(contact) == nil || u.Scheme != "https") {
		return nil, errors.New("the contact must be an address such as mailto:ops@example.org, or an https URL")
	}
	derived, _ := pushwire.DeriveKeys(identity.Sign([]byte(label.PushKey)))
	key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), derived.Bytes())
	return &vapid{key: key, publicKey: encode(derived.PublicKey().Bytes()), contact: contact, tokens: ttlcache.New[string, string](256)}, err
}

// authorization returns the header for a request to an endpoint.
func (v *vapid) authorization(endpoint *url.URL, now time.Time) (string, error) {
	origin := endpoint.Scheme + "://" + strings.TrimSuffix(strings.ToLower(endpoint.Host), ":"+defaultPorts[endpoint.Scheme])
	v.mu.Lock()
	defer v.mu.Unlock()
	if header, ok := v.tokens.Use(origin, now); ok {
		return header, nil
	}
	claims, _ := json.Marshal(map[string]any{"aud": origin, "exp": now.Add(tokenLifetime).Unix(), "sub": v.contact})
	signed := encode([]byte(`{"typ":"JWT","alg":"ES256"}`)) + "." + encode(claims)
	hash := sha256.Sum256([]byte(signed))
	r, s, err := ecdsa.Sign(rand.Reader, v.key, hash[:])
	if err != nil {
		return "", err
	}
	signature := append(r.FillBytes(make([]byte, 32)), s.FillBytes(make([]byte, 32))...)
	header := "vapid t=" + signed + "." + encode(signature) + ", k=" + v.publicKey
	v.tokens.Put(origin, header, now.Add(tokenReuse))
	return header, nil
}
