"""How clients prove who they are by SASL (RFC 4422), as Apache Kafka's brokers do.

    authentication.py   the state machine of one connection's authentication
    exchange.py         the interface of a mechanism: an exchange of tokens
    mechanisms.py       makes the mechanisms that listeners offer
    scram.py            SCRAM-SHA-256 and SCRAM-SHA-512
    plain.py            PLAIN
    oauthbearer.py      OAUTHBEARER, with keys that token_keys.py keeps and key_sets.py reads
    web_tokens.py       the form of an OAuth token, its times, issuer and audience
    claims.py           the user, the groups and the scopes in an OAuth token
    issuers.py          the issuers that a listener accepts, and the check of their settings
    credentials.py      the stored credentials of users, and threads that derive keys from passwords
    settings.py         the settings of a listener

A client sends SaslHandshake with the name of a mechanism, and then SaslAuthenticate until the
mechanism has enough. The handlers of these APIs are in broker/api/handlers/sasl.py.
"""
