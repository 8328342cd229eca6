server:
  address: 127.0.0.1

spring:
  redis:
    database: 0
    timeout: 3000
    password: ${password}
    cluster:
      nodes: ${nodes}
    lettuce:
      pool:
        max-idle: 50
        min-idle: 10
        max-active: 100
        max-wait: 1000
