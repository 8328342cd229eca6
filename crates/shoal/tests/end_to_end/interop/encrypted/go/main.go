// Logs in over TLS with go-redis v9. Arguments: port, authority, certificate, key.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"

	"github.com/redis/go-redis/v9"
)

func main() {
	authority, err := os.ReadFile(os.Args[2])
	must(err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority)
	certificate, err := tls.LoadX509KeyPair(os.Args[3], os.Args[4])
	must(err)
	client := redis.NewClient(&redis.Options{
		Addr:      "localhost:" + os.Args[1],
		Username:  "app",
		Password:  "secret",
		TLSConfig: &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{certificate}},
	})
	defer client.Close()
	ctx := context.Background()
	must(client.Set(ctx, "language", "go", 0).Err())
	fmt.Println(client.Get(ctx, "language").Val(), client.Do(ctx, "ACL", "WHOAMI").Val())
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
