// This file is left out under the race detector, for which Go would take a minute to rebuild the crypto packages.
//go:build !race

package portalock

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"
)

// authority signs certificates, and keeps them in a directory of the test.
type authority struct {
	dir         string
	certificate *x509.Certificate
	key         *ecdsa.PrivateKey
}

func newAuthority(t *testing.T) *authority {
	t.Helper()
	a := &authority{dir: t.TempDir()}
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: "authority"},
		NotBefore:             time.Now().Add(-time.Hour),
		NotAfter:              time.Now().Add(time.Hour),
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
	}
	a.certificate, a.key = template, newKey(t)
	der := a.sign(t, template, a.key)
	var err error
	a.certificate, err = x509.ParseCertificate(der)
	must(t, err)
	write(t, a.ca(), "CERTIFICATE", der)
	return a
}

func newKey(t *testing.T) *ecdsa.PrivateKey {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	return key
}

func (a *authority) sign(t *testing.T, template *x509.Certificate, key *ecdsa.PrivateKey) []byte {
	t.Helper()
	der, err := x509.CreateCertificate(rand.Reader, template, a.certificate, key.Public(), a.key)
	must(t, err)
	return der
}

func write(t *testing.T, file, kind string, der []byte) {
	t.Helper()
	must(t, os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
}

func (a *authority) ca() string { return filepath.Join(a.dir, "ca.pem") }

// certify makes a certificate for 127.0.0.1. It returns the files of the certificate and its key.
func (a *authority) certify(t *testing.T, name string) (string, string) {
	t.Helper()
	key := newKey(t)
	der := a.sign(t, &x509.Certificate{
		SerialNumber: big.NewInt(time.Now().UnixNano()),
		Subject:      pkix.Name{CommonName: name},
		NotBefore:    time.Now().Add(-time.Hour),
		NotAfter:     time.Now().Add(time.Hour),
		IPAddresses:  []net.IP{net.IPv4(127, 0, 0, 1)},
	}, key)
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	must(t, err)
	certificate, file := filepath.Join(a.dir, name+".pem"), filepath.Join(a.dir, name+".key")
	write(t, certificate, "CERTIFICATE", der)
	write(t, file, "PRIVATE KEY", secret)
	return certificate, file
}

func freePort(t *testing.T) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer listener.Close()
	return strconv.Itoa(listener.Addr().(*net.TCPAddr).Port)
}

func TestTLSOptionsTakeEffect(t *testing.T) {
	known, distrusted := newAuthority(t), newAuthority(t)
	certificate, key := known.certify(t, "server")
	port := freePort(t)
	start(t, "--tls-port", port, "--tls-cert-file", certificate, "--tls-key-file", key,
		"--tls-ca-cert-file", known.ca(), "--tls-auth-clients", "yes")
	url := "rediss://127.0.0.1:" + port
	mine := WithTLSClientCertificate(known.certify(t, "client"))
	tryAt := func(url string, options ...ClientOption) error {
		client, err := NewClient(url, options...)
		if err != nil {
			return err
		}
		defer client.Close()
		mutex, other := named(t, client, "tls"), named(t, client, "tls")
		if err := mutex.Lock(background); err != nil {
			return err
		}
		if got, err := other.TryLock(background); got || err != nil {
			t.Fatal(got, err)
		}
		return mutex.Unlock()
	}
	try := func(options ...ClientOption) error { return tryAt(url, options...) }
	must(t, try(WithTLSCAFile(known.ca()), mine, WithKeepalive(10*time.Second)))
	must(t, try(WithTLSInsecureNoVerification(), mine))
	textOf := func(file string) string {
		text, err := os.ReadFile(file)
		must(t, err)
		return string(text)
	}
	ownCertificate, ownKey := known.certify(t, "from-memory")
	fromMemory := WithTLSClientCertificatePEM(textOf(ownCertificate), textOf(ownKey))
	must(t, try(WithTLSCAPEM(textOf(known.ca())), fromMemory))
	must(t, tryAt(url+"?ssl_ca_certs="+known.ca(), mine))
	for what, c := range map[string]struct {
		options []ClientOption
		wanted  error
	}{
		"another authority":  {[]ClientOption{WithTLSCAFile(distrusted.ca()), mine}, ErrTLS},
		"another name":       {[]ClientOption{WithTLSCAFile(known.ca()), mine, WithTLSServerName("other.example")}, ErrTLS},
		"no certificate":     {[]ClientOption{WithTLSCAFile(known.ca())}, ErrTLS},
		"no such file":       {[]ClientOption{WithTLSCAFile("/nonexistent/ca.pem")}, ErrInvalid},
		"a keepalive of 1 s": {[]ClientOption{WithTLSCAFile(known.ca()), mine, WithKeepalive(time.Second)}, ErrInvalid},
		"a NUL in the file":  {[]ClientOption{WithTLSCAFile("a\x00b")}, ErrInvalid},
		"half a certificate": {[]ClientOption{WithTLSCAFile(known.ca()), WithTLSClientCertificate(certificate, "/nonexistent")}, ErrInvalid},
		"another CA's text":  {[]ClientOption{WithTLSCAPEM(textOf(distrusted.ca())), fromMemory}, ErrTLS},
		"another key's text": {[]ClientOption{WithTLSClientCertificatePEM(textOf(ownCertificate), textOf(key))}, ErrInvalid},
		"a NUL in the key":   {[]ClientOption{WithTLSClientCertificatePEM(textOf(ownCertificate), "a\x00b")}, ErrInvalid},
		"not a key file":     {[]ClientOption{WithTLSCAFile(known.ca()), WithTLSClientCertificate(certificate, certificate)}, ErrInvalid},
	} {
		if err := try(c.options...); !errors.Is(err, c.wanted) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if err := tryAt(url+"?ssl_ca_certs="+known.ca(), WithTLSCAFile(known.ca()), mine); !errors.Is(err, ErrInvalid) {
		t.Error(err)
	}
	if _, err := NewClient("redis://127.0.0.1", mine); !errors.Is(err, ErrInvalid) {
		t.Error(err)
	}
}
