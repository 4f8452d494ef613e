//! Task page: keys that encrypt and sign without leaving the engine.

use coffer_sdk::Operation::Update;
use coffer_sdk::task_page::TaskInputKind::{Choice, Duration, Encoded, Text};
use coffer_sdk::task_page::{Block, List, Tab, Task, TaskCall, TaskInput, TaskPage, is_not};

const INPUT: TaskInput = TaskInput::new("input", "Text", Encoded).required();

pub(super) static PAGE: TaskPage = TaskPage {
    title: "Transit",
    about: "Encrypts and signs data for applications. The keys never leave Coffer.",
    start: None,
    tabs: &[Tab {
        title: "Keys",
        about: "",
        tasks: &["create"],
        blocks: &[Block::List(List {
            columns: &[("type", "Type"), ("latest_version", "Version")],
            tasks: &["encrypt", "decrypt", "sign", "verify", "rotate"],
            ..List::new("Key", "keys", "keys/{name}")
        })],
    }],
    tasks: &[
        Task {
            inputs: &[
                TaskInput::NAME,
                TaskInput::new(
                    "type",
                    "Use",
                    Choice(&[
                        ("aes256-gcm96", "encrypt (AES-256)"),
                        ("ed25519", "sign (Ed25519)"),
                        ("ecdsa-p256", "sign (ECDSA P-256)"),
                        ("rsa-4096", "encrypt and sign (RSA 4096)"),
                    ]),
                ),
                TaskInput::new("auto_rotate_period", "Rotate every", Duration).rare().help("Default: never."),
            ],
            ..Task::new("create", "Create a key", "Create", &[TaskCall::new(Update, "keys/{name}")])
        },
        Task {
            inputs: &[TaskInput::new("plaintext", "Text", Encoded).required()],
            results: &[("ciphertext", "Ciphertext")],
            ..Task::new("encrypt", "Encrypt", "Encrypt", &[TaskCall::new(Update, "encrypt/{name}")])
                .only_if(|key| is_not(key, "supports_encryption", false))
        },
        Task {
            inputs: &[TaskInput::new("ciphertext", "Ciphertext", Text).required()],
            results: &[("base64:plaintext", "Text")],
            ..Task::new("decrypt", "Decrypt", "Decrypt", &[TaskCall::new(Update, "decrypt/{name}")])
                .only_if(|key| is_not(key, "supports_decryption", false))
        },
        Task {
            inputs: &[INPUT],
            results: &[("signature", "Signature")],
            ..Task::new("sign", "Sign", "Sign", &[TaskCall::new(Update, "sign/{name}")])
                .only_if(|key| is_not(key, "supports_signing", false))
        },
        Task {
            inputs: &[INPUT, TaskInput::new("signature", "Signature", Text).required()],
            results: &[("valid", "Signature is valid")],
            ..Task::new("verify", "Verify", "Verify", &[TaskCall::new(Update, "verify/{name}")])
                .only_if(|key| is_not(key, "supports_signing", false))
        },
        Task::new("rotate", "Rotate", "Rotate", &[TaskCall::new(Update, "keys/{name}/rotate")])
            .only_if(|key| is_not(key, "imported_key_allow_rotation", false))
            .outcome("The {object} is rotated."),
    ],
};
