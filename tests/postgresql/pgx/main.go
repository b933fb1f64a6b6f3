// Prints the values, types and errors that pgx gets from the table of test_types.py. The argument is the server's URL.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// show prints a result, and returns its column names and its last row.
func show(rows pgx.Rows, err error) (names []string, values []any) {
	check(err)
	for rows.Next() {
		names, values = nil, must(rows.Values())
		for index, field := range rows.FieldDescriptions() {
			names = append(names, field.Name)
			fmt.Printf("%s %d %T %[3]v\n", field.Name, field.DataTypeOID, values[index])
		}
	}
	check(rows.Err())
	fmt.Println(rows.CommandTag())
	return names, values
}

func main() {
	ctx := context.Background()
	connection := must(pgx.Connect(ctx, os.Args[1]))
	check(connection.Ping(ctx))
	names, row := show(connection.Query(ctx, "SELECT * FROM every_type WHERE id = $1", 0))
	// pgx flattens the last column, whose type has two dimensions.
	row[len(row)-1] = nil
	withID := func(id int) []any { return append([]any{id}, row[1:]...) }

	insert := "INSERT INTO every_type VALUES ($1"
	for number := 2; number <= len(row); number++ {
		insert += fmt.Sprintf(", $%d", number)
	}
	insert += ")"
	batch := &pgx.Batch{}
	batch.Queue(insert, withID(20)...)
	batch.Queue(insert, withID(21)...)
	transaction := must(connection.Begin(ctx))
	check(transaction.SendBatch(ctx, batch).Close())
	check(transaction.Commit(ctx))
	fmt.Println(must(connection.CopyFrom(ctx, pgx.Identifier{"every_type"}, names, pgx.CopyFromRows([][]any{withID(22)}))))

	for _, mode := range []pgx.QueryExecMode{pgx.QueryExecModeCacheStatement, pgx.QueryExecModeExec, pgx.QueryExecModeSimpleProtocol} {
		show(connection.Query(ctx, "SELECT * FROM every_type WHERE id = ANY($1) ORDER BY id", mode, []int32{20, 21, 22}))
		show(connection.Query(ctx, "SELECT $1::timestamptz, $2::interval, $3::bytea", mode, time.Unix(1e9, 5000), time.Hour, []byte{0, 92}))
	}
	for _, sql := range []string{"INSERT INTO every_type (id) VALUES ($1)", "SELECT * FROM missing WHERE id = $1", "SELECT $1::int / 0"} {
		var failure *pgconn.PgError
		if _, err := connection.Exec(ctx, sql, 20); !errors.As(err, &failure) {
			log.Panic(sql, err)
		}
		fmt.Println(failure.Code)
	}
}
