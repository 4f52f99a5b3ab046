package metrics

import (
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// NewCertificate returns the collector of sotto_certificate_expiry_timestamp_seconds for one
// certificate. The name, such as a file or a domain, must be unique in the registry. notAfter is
// called at every scrape, and returns the zero time while there is no certificate; see the
// NotAfter methods in package transport/certs.
func NewCertificate(name string, notAfter func() time.Time) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name:        "sotto_certificate_expiry_timestamp_seconds",
		Help:        "When a TLS certificate expires, in seconds since 1970. 0: none has been obtained yet.",
		ConstLabels: prometheus.Labels{"certificate": strings.ToValidUTF8(name, "?")},
	}, func() float64 { return float64(max(notAfter().Unix(), 0)) })
}
