// Prints what the options for PEM texts say with a C library that lacks them. The argument is the server's URL.
package main

import (
	"errors"
	"fmt"
	"os"

	portalock "github.com/portalock/portalock/bindings/go"
)

func main() {
	for _, option := range []portalock.ClientOption{
		portalock.WithTLSCAPEM("text"),
		portalock.WithTLSClientCertificatePEM("text", "text"),
	} {
		_, err := portalock.NewClient(os.Args[1], option)
		fmt.Println(errors.Is(err, portalock.ErrUnsupported), err)
	}
}
