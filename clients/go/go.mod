module conclave.example/conclave

go 1.23
